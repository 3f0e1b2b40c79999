/* SPDX-License-Identifier: Apache-2.0 */
#include "nif_index.h"

#include <stdatomic.h>
#include <string.h>

#include <holt/key.h>

/* Names in a bucket, and on average before another bucket is added. */
#define SLOTS 6u
#define SLOTS_WANTED 4u

/* Two lines that the processor fetches together. */
#define BUCKET_BYTES 128u

/* Buckets come in chunks, of which eight double the table: so no more than an
 * eighth is there for nothing. */
#define CHUNK_BITS 3u

/* Chunks stop growing at 4 MiB, because unmapping a larger one can hold a
 * scheduler for over 1 ms.  All chunks together take over 100 million names;
 * beyond that, chains get longer. */
#define CHUNK_SHIFT_MAX 15u
#define CHUNKS 1024u

/* Answers in one environment. */
#define BLOCK_ANSWERS 256u

/* Answers that one change of a name evicts at most. */
#define EVICT_ANSWERS 8u

/* What the print of an answer differs in from that of its name. */
#define ANSWER UINT64_C(0x9e3779b97f4a7c14)

/* A word is a local process, as the host has it: the VM's pids are words that
 * end in two bits that are set.  Or it is something else:
 *
 *     | 12 bits: member | 48 bits: a term | 4 bits: kind |
 */
#define IS_PID(word) (((word)&3u) == 3u)
#define MEMBER_SHIFT 52u
#define TERM_SHIFT 4u
#define TERM_MASK ((UINT64_C(1) << 48) - 1)
#define KIND_MASK 0xfu

enum kind {
  KIND_ASK = 4,
  KIND_REMOTE = 8, /* The answer has the pid. */
  KIND_ANSWER = 12 /* A term. */
};

/* The first one of a chain has the version of all.  Only the last one has free
 * slots, at its end. */
struct bucket {
  _Atomic(uint32_t) version; /* Odd while it changes. */
  _Atomic(uint32_t) chain;   /* Number of the next bucket, and slots in use. */
  _Atomic(uint64_t) prints[SLOTS];
  _Atomic(uint64_t) words[SLOTS];
  _Atomic(uint32_t) places[SLOTS];
};

static_assert(sizeof(struct bucket) == BUCKET_BYTES, "two lines");

#define CHAIN_SHIFT 4u
#define USED_MASK 0xfu

/* Buckets, aligned, somewhere in a piece of memory that begins with this. */
struct chunk {
  struct nif_retired retired;
  struct bucket *buckets;
  size_t bytes;
};

/* Buckets by number. */
struct pool {
  _Atomic(struct bucket *) chunks[CHUNKS];
  struct chunk *memory[CHUNKS];
  uint32_t fresh; /* From here on they have never been in use. */
};

/* An answer that has been made, and for whom. */
struct kept {
  struct nif_print print;
  uint64_t word;
};

struct block {
  struct nif_retired retired;
  struct block *next;
  ErlNifEnv *env;
  unsigned count;
  unsigned evicted;
  struct kept kept[BLOCK_ANSWERS];
};

struct nif_index {
  _Atomic(uint32_t) buckets;
  _Atomic(bool) lost; /* There was no memory for something. */
  _Atomic(uint64_t)
    hidden[HOLT_MIRROR_MEMBERS_MAX / 64]; /* By member, a bit each. */
  struct pool table;
  struct pool spills;  /* For what has no room in a bucket of the table. */
  uint32_t spill_free; /* The first one, plus 1; the next one is its chain. */
  uint64_t seed[2];
  uint32_t creation; /* Of this node. */
  struct nif_guard *guard;
  ErlNifMutex *keepers; /* Those who have the lock for reading, one by one. */
  size_t slots;         /* In use. */
  size_t bytes;
  struct block *oldest; /* In order of age. */
  struct block *newest;
  size_t made;    /* Answers in all blocks. */
  size_t answers; /* Those of them that are in slots. */
};

/*--------------------------------------------------------------------
 * Pools */

static void
memory_free(struct nif_retired *retired)
{
  enif_free(retired);
}

static unsigned
capped(unsigned shift)
{
  return shift < CHUNK_SHIFT_MAX ? shift : CHUNK_SHIFT_MAX;
}

/* The buckets of a chunk. */
static uint32_t
chunk_size(unsigned chunk)
{
  const unsigned doublings = chunk >> CHUNK_BITS;
  return doublings == 0 ? 1 : 1u << capped(doublings - 1);
}

/* Which chunk has a bucket, and the first bucket of that. */
static unsigned
chunk_of(uint32_t number, uint32_t *first)
{
  if (number < 1u << CHUNK_BITS) {
    *first = number;
    return number;
  }
  const unsigned shift =
    capped(31u - CHUNK_BITS - (unsigned)__builtin_clz(number));
  *first = number >> shift << shift;
  return (shift << CHUNK_BITS) + (number >> shift);
}

/* NULL: its chunk has gone, which only those see who read without the lock. */
static struct bucket *
bucket_at(const struct pool *pool, uint32_t number)
{
  uint32_t first;
  const unsigned chunk = chunk_of(number, &first);
  struct bucket *const buckets =
    atomic_load_explicit(&pool->chunks[chunk], memory_order_acquire);
  return buckets == NULL ? NULL : buckets + (number - first);
}

/* Have memory for a bucket. */
static bool
pool_reserve(struct nif_index *index, struct pool *pool, uint32_t number)
{
  uint32_t first;
  const unsigned i = chunk_of(number, &first);
  if (i >= CHUNKS || pool->memory[i] != NULL) {
    return i < CHUNKS;
  }
  const size_t bytes =
    sizeof(struct chunk) + (chunk_size(i) + (size_t)1) * BUCKET_BYTES;
  struct chunk *const chunk = enif_alloc(bytes);
  if (chunk == NULL) {
    return false;
  }
  const uintptr_t at = (uintptr_t)(chunk + 1) + BUCKET_BYTES - 1;
  chunk->buckets = (struct bucket *)(at - at % BUCKET_BYTES);
  chunk->bytes = bytes;
  index->bytes += bytes;
  pool->memory[i] = chunk;
  atomic_store_explicit(&pool->chunks[i], chunk->buckets, memory_order_release);
  return true;
}

/* There are so many buckets.  If they just fill their chunks, there is one more
 * chunk for the next ones, but no other. */
static void
pool_trim(struct nif_index *index, struct pool *pool, uint32_t buckets)
{
  uint32_t first;
  const unsigned i = chunk_of(buckets, &first) + 1;
  if (i >= CHUNKS || first != buckets || pool->memory[i] == NULL) {
    return;
  }
  struct chunk *const chunk = pool->memory[i];
  pool->memory[i] = NULL;
  atomic_store_explicit(&pool->chunks[i], NULL, memory_order_release);
  first += chunk_size(i - 1);
  pool->fresh = pool->fresh < first ? pool->fresh : first;
  index->bytes -= chunk->bytes;
  nif_guard_retire(index->guard, &chunk->retired, memory_free);
}

/* Free the last chunk.  False: there is none. */
static bool
pool_drain(struct pool *pool)
{
  unsigned i = CHUNKS;
  while (i > 0 && pool->memory[i - 1] == NULL) {
    i--;
  }
  if (i == 0) {
    return false;
  }
  enif_free(pool->memory[i - 1]);
  pool->memory[i - 1] = NULL;
  return true;
}

/*--------------------------------------------------------------------
 * Reading */

/* Chains are short, but for who reads while they change. */
#define CHAIN_MAX 256u

/* Who changes a bucket may lose the processor meanwhile.  Who has looked so
 * many times in vain asks the replica, and can sleep there. */
#define LOOKS_MAX 100u

/* What there is for the name, and for its answer; 0: nothing. */
struct look {
  uint64_t name;
  uint64_t answer;
};

/* The word of a print in a bucket, or 0.  All slots are compared, because to
 * stop at the right one is to guess, and to guess wrong takes longer. */
static inline uint64_t
bucket_word(const struct bucket *bucket, uint64_t print, uint32_t place)
{
  uint32_t found = 0;
#pragma GCC unroll 6
  for (uint32_t i = 0; i < SLOTS; i++) {
    const uint64_t other =
      atomic_load_explicit(&bucket->prints[i], memory_order_acquire);
    found |= (uint32_t)(other == print) << i;
  }
  if (found == 0) {
    return 0;
  }
  const unsigned i = (unsigned)__builtin_ctz(found);
  return atomic_load_explicit(&bucket->places[i], memory_order_acquire) == place
           ? atomic_load_explicit(&bucket->words[i], memory_order_acquire)
           : 0;
}

static void
bucket_look(const struct nif_index *index, const struct bucket *bucket,
            const struct nif_print *print, bool whole, struct look *look)
{
  *look = (struct look){ .name = 0, .answer = 0 };
  for (unsigned hop = 0; hop < CHAIN_MAX; hop++) {
    if (look->name == 0) {
      look->name = bucket_word(bucket, print->print, print->place);
    }
    if (!whole && IS_PID(look->name)) {
      return;
    }
    look->answer |= bucket_word(bucket, print->print ^ ANSWER, print->place);
    const uint32_t next =
      atomic_load_explicit(&bucket->chain, memory_order_acquire) >> CHAIN_SHIFT;
    if (next == 0 || (look->name != 0 && look->answer != 0)) {
      return;
    }
    bucket = bucket_at(&index->spills, next - 1);
  }
  look->name = KIND_ASK;
}

/* The number of the bucket that a place is in, of so many. */
static uint32_t
bucket_of(uint32_t place, uint32_t buckets)
{
  const uint32_t size = 1u << (31u - (unsigned)__builtin_clz(buckets));
  const uint32_t number = place & (2 * size - 1);
  return number < buckets ? number : number & (size - 1);
}

/* Whether the table still has this size and this bucket.  The size alone is not
 * enough: the table may have shrunk and grown again into a new chunk.  The
 * guard keeps the address of the old chunk from being reused. */
static inline bool
is_current(const struct nif_index *index, uint32_t buckets, uint32_t number,
           const struct bucket *bucket)
{
  return atomic_load_explicit(&index->buckets, memory_order_acquire) ==
           buckets &&
         bucket_at(&index->table, number) == bucket;
}

/* The bucket is checked twice.  Before it is read: a new chunk is published
 * with uninitialised buckets.  And between the two reads of its version: only
 * then is it known to have been the name's bucket while it had this content. */
static void
index_look(const struct nif_index *index, const struct nif_print *print,
           bool whole, struct look *look)
{
  for (unsigned i = 0; i < LOOKS_MAX; i++) {
    const uint32_t buckets =
      atomic_load_explicit(&index->buckets, memory_order_acquire);
    const uint32_t number = bucket_of(print->place, buckets);
    const struct bucket *const bucket = bucket_at(&index->table, number);
    if (bucket == NULL || !is_current(index, buckets, number, bucket)) {
      continue;
    }
    __builtin_prefetch((const char *)bucket + BUCKET_BYTES / 2);
    const uint32_t version =
      atomic_load_explicit(&bucket->version, memory_order_acquire);
    if (version % 2 != 0) {
      continue;
    }
    bucket_look(index, bucket, print, whole, look);
    if (is_current(index, buckets, number, bucket) &&
        atomic_load_explicit(&bucket->version, memory_order_relaxed) ==
          version) {
      return;
    }
  }
  *look = (struct look){ .name = KIND_ASK };
}

static bool
is_hidden(const struct nif_index *index, uint64_t word)
{
  const unsigned member = (unsigned)(word >> MEMBER_SHIFT);
  const uint64_t bits =
    atomic_load_explicit(&index->hidden[member / 64], memory_order_acquire);
  return (bits >> member % 64 & 1) != 0;
}

static enum nif_found
found_of(const struct nif_index *index, uint64_t word)
{
  if (IS_PID(word)) {
    return NIF_FOUND_LOCAL;
  }
  if (word == 0) {
    return atomic_load_explicit(&index->lost, memory_order_acquire)
             ? NIF_FOUND_ASK
             : NIF_FOUND_NOBODY;
  }
  if ((word & KIND_MASK) == KIND_ASK) {
    return NIF_FOUND_ASK;
  }
  return is_hidden(index, word) ? NIF_FOUND_NOBODY : NIF_FOUND_REMOTE;
}

enum nif_found
nif_index_find(const struct nif_index *index, const struct nif_print *print,
               bool whole, uint64_t *pid, ERL_NIF_TERM *answer)
{
  struct look look;
  index_look(index, print, whole, &look);
  *answer = (ERL_NIF_TERM)(look.answer >> TERM_SHIFT & TERM_MASK);
  if (*answer != 0) {
    /* A list is an address: it comes while the caller asks for the process. */
    __builtin_prefetch((const char *)*answer);
    __builtin_prefetch((const char *)*answer + 64);
  }
  *pid = look.name;
  return found_of(index, look.name);
}

void
nif_index_print(const struct nif_index *index, const uint8_t *key,
                size_t key_size, struct nif_print *print)
{
  uint64_t hash[2];
  holt_key_hash(index->seed, key, key_size, hash);
  print->place = (uint32_t)hash[0];
  print->print = hash[1] | 1; /* 0 is an empty slot, and so would one be. */
}

/*--------------------------------------------------------------------
 * Changing a bucket
 *
 * Each store releases what was stored before it, so whoever sees any of it sees
 * that the version is odd. */

static uint32_t
peek32(const _Atomic(uint32_t) *word)
{
  return atomic_load_explicit(word, memory_order_relaxed);
}

static uint64_t
peek64(const _Atomic(uint64_t) *word)
{
  return atomic_load_explicit(word, memory_order_relaxed);
}

static void
bucket_begin(struct bucket *bucket)
{
  atomic_store_explicit(&bucket->version, peek32(&bucket->version) + 1,
                        memory_order_relaxed);
}

static void
bucket_end(struct bucket *bucket)
{
  atomic_store_explicit(&bucket->version, peek32(&bucket->version) + 1,
                        memory_order_release);
}

static void
chain_set(struct bucket *bucket, uint32_t next, uint32_t used)
{
  atomic_store_explicit(&bucket->chain, next << CHAIN_SHIFT | used,
                        memory_order_release);
}

/* Make an empty bucket of memory that has never been one. */
static void
bucket_init(struct bucket *bucket)
{
  atomic_store_explicit(&bucket->version, 0, memory_order_relaxed);
  for (uint32_t i = 0; i < SLOTS; i++) {
    atomic_store_explicit(&bucket->prints[i], 0, memory_order_relaxed);
  }
  chain_set(bucket, 0, 0);
}

/* A slot of a bucket. */
struct slot {
  struct bucket *bucket;
  uint32_t i;
};

static void
slot_set(const struct slot *slot, const struct nif_print *print, uint64_t word)
{
  struct bucket *const bucket = slot->bucket;
  atomic_store_explicit(&bucket->prints[slot->i], print->print,
                        memory_order_release);
  atomic_store_explicit(&bucket->places[slot->i], print->place,
                        memory_order_release);
  atomic_store_explicit(&bucket->words[slot->i], word, memory_order_release);
}

/* What is in it. */
static uint64_t
slot_get(const struct slot *slot, struct nif_print *print)
{
  *print =
    (struct nif_print){ .place = peek32(&slot->bucket->places[slot->i]),
                        .print = peek64(&slot->bucket->prints[slot->i]) };
  return peek64(&slot->bucket->words[slot->i]);
}

/* The next bucket of a chain, or NULL. */
static struct bucket *
bucket_next(const struct nif_index *index, const struct bucket *bucket)
{
  const uint32_t next = peek32(&bucket->chain) >> CHAIN_SHIFT;
  return next == 0 ? NULL : bucket_at(&index->spills, next - 1);
}

/* A bucket for what has no room, with nothing in it: its number, plus 1.  0: no
 * memory. */
static uint32_t
spill_take(struct nif_index *index)
{
  const uint32_t free = index->spill_free;
  if (free != 0) {
    struct bucket *const bucket = bucket_at(&index->spills, free - 1);
    index->spill_free = peek32(&bucket->chain) >> CHAIN_SHIFT;
    chain_set(bucket, 0, 0);
    return free;
  }
  const uint32_t number = index->spills.fresh;
  if (!pool_reserve(index, &index->spills, number)) {
    return 0;
  }
  index->spills.fresh++;
  bucket_init(bucket_at(&index->spills, number));
  return number + 1;
}

/* Put another slot behind the others. */
static void
slot_add(struct nif_index *index, struct bucket *bucket,
         const struct nif_print *print, uint64_t word)
{
  struct bucket *next;
  while ((next = bucket_next(index, bucket)) != NULL) {
    bucket = next;
  }
  uint32_t used = peek32(&bucket->chain) & USED_MASK;
  if (used == SLOTS) {
    const uint32_t spill = spill_take(index);
    if (spill == 0) {
      atomic_store_explicit(&index->lost, true, memory_order_release);
      return;
    }
    chain_set(bucket, spill, SLOTS);
    bucket = bucket_at(&index->spills, spill - 1);
    used = 0;
  }
  const struct slot slot = { .bucket = bucket, .i = used };
  slot_set(&slot, print, word);
  chain_set(bucket, 0, used + 1);
  index->slots++;
}

/* Empty a slot: the last one takes its place. */
static void
slot_drop(struct nif_index *index, struct bucket *bucket,
          const struct slot *slot)
{
  struct bucket *before = NULL;
  struct bucket *next;
  while ((next = bucket_next(index, bucket)) != NULL) {
    before = bucket;
    bucket = next;
  }
  const uint32_t used = (peek32(&bucket->chain) & USED_MASK) - 1;
  const struct slot last = { .bucket = bucket, .i = used };
  if (slot->bucket != bucket || slot->i != used) {
    struct nif_print print;
    const uint64_t word = slot_get(&last, &print);
    slot_set(slot, &print, word);
  }
  atomic_store_explicit(&bucket->prints[used], 0, memory_order_release);
  chain_set(bucket, 0, used);
  index->slots--;
  if (used == 0 && before != NULL) {
    const uint32_t spill = peek32(&before->chain) >> CHAIN_SHIFT;
    chain_set(before, 0, SLOTS);
    chain_set(bucket, index->spill_free, 0);
    index->spill_free = spill;
  }
}

/* The slot of this print, in a chain. */
static bool
slot_find(const struct nif_index *index, struct bucket *bucket,
          const struct nif_print *print, struct slot *slot)
{
  for (; bucket != NULL; bucket = bucket_next(index, bucket)) {
    const uint32_t used = peek32(&bucket->chain) & USED_MASK;
    for (uint32_t i = 0; i < used; i++) {
      if (peek64(&bucket->prints[i]) == print->print &&
          peek32(&bucket->places[i]) == print->place) {
        *slot = (struct slot){ .bucket = bucket, .i = i };
        return true;
      }
    }
  }
  return false;
}

/*--------------------------------------------------------------------
 * Growing and shrinking */

/* Move what belongs into another bucket, of so many, there. */
static void
bucket_move(struct nif_index *index, struct bucket *from, struct bucket *to,
            uint32_t number, uint32_t buckets)
{
  struct slot slot = { .bucket = from, .i = 0 };
  while (slot.bucket != NULL) {
    if (slot.i >= (peek32(&slot.bucket->chain) & USED_MASK)) {
      slot = (struct slot){ .bucket = bucket_next(index, slot.bucket), .i = 0 };
      continue;
    }
    struct nif_print print;
    const uint64_t word = slot_get(&slot, &print);
    if (bucket_of(print.place, buckets) != number) {
      slot.i++;
      continue;
    }
    slot_drop(index, from, &slot);
    slot_add(index, to, &print, word);
    if (slot.bucket != from) {
      slot = (struct slot){ .bucket = from, .i = 0 }; /* It may be free now. */
    }
  }
}

/* Add a bucket, with what belongs into it. */
static void
index_split(struct nif_index *index)
{
  const uint32_t buckets = peek32(&index->buckets);
  if (!pool_reserve(index, &index->table, buckets)) {
    return; /* Chains are longer. */
  }
  struct bucket *const to = bucket_at(&index->table, buckets);
  if (buckets == index->table.fresh) {
    bucket_init(to);
    index->table.fresh++;
  }
  struct bucket *const from =
    bucket_at(&index->table, bucket_of(buckets, buckets));
  bucket_begin(to);
  bucket_begin(from);
  bucket_move(index, from, to, buckets, buckets + 1);
  atomic_store_explicit(&index->buckets, buckets + 1, memory_order_release);
  bucket_end(from);
  bucket_end(to);
}

/* Take the last bucket away. */
static void
index_join(struct nif_index *index)
{
  const uint32_t last = peek32(&index->buckets) - 1;
  struct bucket *const from = bucket_at(&index->table, last);
  const uint32_t number = bucket_of(last, last);
  struct bucket *const to = bucket_at(&index->table, number);
  bucket_begin(to);
  bucket_begin(from);
  bucket_move(index, from, to, number, last);
  atomic_store_explicit(&index->buckets, last, memory_order_release);
  bucket_end(from);
  bucket_end(to);
  pool_trim(index, &index->table, last);
}

/* Keep the table as large as its slots want it. */
static void
index_fit(struct nif_index *index)
{
  const uint32_t buckets = peek32(&index->buckets);
  if (index->slots > (size_t)buckets * SLOTS_WANTED) {
    index_split(index);
  } else if (buckets > 1 && index->slots < (size_t)buckets * SLOTS_WANTED / 2) {
    index_join(index);
  }
}

/*--------------------------------------------------------------------
 * Answers */

static void
block_free(struct nif_retired *retired)
{
  struct block *const block = (struct block *)retired;
  enif_free_env(block->env);
  enif_free(block);
}

static struct bucket *
bucket_for(const struct nif_index *index, const struct nif_print *print)
{
  return bucket_at(&index->table,
                   bucket_of(print->place, peek32(&index->buckets)));
}

static void
answer_print(const struct nif_print *print, struct nif_print *answer)
{
  *answer =
    (struct nif_print){ .place = print->place, .print = print->print ^ ANSWER };
}

/* Forget the answer of a name whose bucket is being changed; any, or this. */
static void
answer_forget(struct nif_index *index, struct bucket *bucket,
              const struct nif_print *print, uint64_t word)
{
  struct slot slot;
  struct nif_print answer;
  answer_print(print, &answer);
  if (slot_find(index, bucket, &answer, &slot) &&
      (word == 0 || word == slot_get(&slot, &answer))) {
    slot_drop(index, bucket, &slot);
    index->answers--;
  }
}

/* Evicts a few answers of the oldest block, and frees it after the last one.
 * They are rebuilt when they are next looked up. */
static void
block_evict(struct nif_index *index)
{
  struct block *const block = index->oldest;
  for (unsigned n = 0; n < EVICT_ANSWERS && block->evicted < block->count;
       n++) {
    const unsigned i = block->evicted++;
    index->made--;
    struct bucket *const bucket = bucket_for(index, &block->kept[i].print);
    bucket_begin(bucket);
    answer_forget(index, bucket, &block->kept[i].print, block->kept[i].word);
    bucket_end(bucket);
  }
  if (block->evicted < block->count) {
    return;
  }
  index->bytes -= sizeof *block;
  index->oldest = block->next;
  if (index->oldest == NULL) {
    index->newest = NULL;
  }
  nif_guard_retire(index->guard, &block->retired, block_free);
}

/* The newest block, with room for another answer, or NULL. */
static struct block *
block_open(struct nif_index *index)
{
  struct block *block = index->newest;
  if (block != NULL && block->count < BLOCK_ANSWERS) {
    return block;
  }
  block = enif_alloc(sizeof *block);
  if (block == NULL) {
    return NULL;
  }
  block->env = enif_alloc_env();
  if (block->env == NULL) {
    enif_free(block);
    return NULL;
  }
  block->next = NULL;
  block->count = 0;
  block->evicted = 0;
  index->bytes += sizeof *block;
  *(index->newest == NULL ? &index->oldest : &index->newest->next) = block;
  index->newest = block;
  return block;
}

/* The mutex is held. */
static void
keep(struct nif_index *index, const struct nif_print *print,
     ERL_NIF_TERM answer)
{
  struct bucket *const bucket = bucket_for(index, print);
  struct nif_print other;
  answer_print(print, &other);
  struct slot slot;
  struct nif_print found;
  if (!slot_find(index, bucket, print, &slot) ||
      found_of(index, slot_get(&slot, &found)) == NIF_FOUND_ASK ||
      slot_find(index, bucket, &other, &slot)) {
    return;
  }
  struct block *const block = block_open(index);
  const ERL_NIF_TERM copy =
    block == NULL ? 0 : enif_make_copy(block->env, answer);
  if (copy == 0 || (copy & ~TERM_MASK) != 0) {
    return;
  }
  const uint64_t word = (uint64_t)copy << TERM_SHIFT | KIND_ANSWER;
  block->kept[block->count++] = (struct kept){ .print = *print, .word = word };
  index->made++;
  bucket_begin(bucket);
  const size_t slots = index->slots;
  slot_add(index, bucket, &other, word);
  index->answers += index->slots - slots;
  bucket_end(bucket);
  index_fit(index);
}

void
nif_index_keep(struct nif_index *index, const struct nif_print *print,
               ERL_NIF_TERM answer)
{
  enif_mutex_lock(index->keepers);
  keep(index, print, answer);
  enif_mutex_unlock(index->keepers);
}

/*--------------------------------------------------------------------
 * What the replica tells */

/* Give a name this word; 0: take it away.  What was kept for it is not true any
 * more. */
static void
name_set(struct nif_index *index, const uint8_t *key, size_t key_size,
         uint64_t word)
{
  struct nif_print print;
  nif_index_print(index, key, key_size, &print);
  struct bucket *const bucket = bucket_for(index, &print);
  struct slot slot;
  bucket_begin(bucket);
  if (index->answers > 0) {
    answer_forget(index, bucket, &print, 0);
  }
  const bool found = slot_find(index, bucket, &print, &slot);
  if (found && word != 0) {
    slot_set(&slot, &print, word);
  } else if (found) {
    slot_drop(index, bucket, &slot);
  } else if (word != 0) {
    slot_add(index, bucket, &print, word);
  }
  bucket_end(bucket);
  index_fit(index);
  if (index->made > 2 * index->answers + BLOCK_ANSWERS) {
    block_evict(index);
  }
}

static void
on_one(void *user, const uint8_t *key, size_t key_size,
       const struct holt_holder *holder)
{
  struct nif_index *const index = user;
  uint64_t word = (uint64_t)holder->member << MEMBER_SHIFT | KIND_REMOTE;
  if (holder->local) {
    word = IS_PID(holder->host) ? holder->host : KIND_ASK;
  } else if (holder->creation == index->creation) {
    word = KIND_ASK; /* Another member of this node: the pid is one of ours. */
  }
  name_set(index, key, key_size, word);
}

static void
on_several(void *user, const uint8_t *key, size_t key_size)
{
  name_set(user, key, key_size, KIND_ASK);
}

static void
on_nobody(void *user, const uint8_t *key, size_t key_size)
{
  name_set(user, key, key_size, 0);
}

static void
on_shown(void *user, uint32_t member, bool shown)
{
  struct nif_index *const index = user;
  const uint64_t bit = UINT64_C(1) << member % 64;
  _Atomic(uint64_t) *const bits = &index->hidden[member / 64];
  atomic_store_explicit(bits, shown ? peek64(bits) & ~bit : peek64(bits) | bit,
                        memory_order_release);
}

static void
on_soon(void *user, const uint8_t *key, size_t key_size)
{
  struct nif_print print;
  nif_index_print(user, key, key_size, &print);
  const char *const bucket = (const char *)bucket_for(user, &print);
  __builtin_prefetch(bucket);
  __builtin_prefetch(bucket + BUCKET_BYTES / 2);
}

void
nif_index_mirror(struct nif_index *index, struct holt_mirror *mirror)
{
  *mirror = (struct holt_mirror){ .one = on_one,
                                  .several = on_several,
                                  .nobody = on_nobody,
                                  .shown = on_shown,
                                  .soon = on_soon,
                                  .user = index };
}

/*--------------------------------------------------------------------
 * The whole */

void
nif_index_node(struct nif_index *index, uint32_t creation)
{
  index->creation = creation;
}

struct nif_index *
nif_index_new(struct nif_guard *guard, const uint64_t seed[2])
{
  struct nif_index *const index = enif_alloc(sizeof *index);
  if (index == NULL) {
    return NULL;
  }
  memset(index, 0, sizeof *index);
  index->seed[0] = seed[0];
  index->seed[1] = seed[1];
  index->guard = guard;
  index->bytes = sizeof *index;
  index->keepers = enif_mutex_create("holt_keepers");
  if (index->keepers == NULL || !pool_reserve(index, &index->table, 0)) {
    nif_index_delete(index);
    return NULL;
  }
  bucket_init(bucket_at(&index->table, 0));
  index->table.fresh = 1;
  atomic_store(&index->buckets, 1);
  return index;
}

bool
nif_index_drain(struct nif_index *index)
{
  struct block *const block = index->oldest;
  if (block != NULL) {
    index->oldest = block->next;
    block_free(&block->retired);
    return false;
  }
  return !pool_drain(&index->table) && !pool_drain(&index->spills);
}

void
nif_index_delete(struct nif_index *index)
{
  if (index == NULL) {
    return;
  }
  while (!nif_index_drain(index)) {
  }
  if (index->keepers != NULL) {
    enif_mutex_destroy(index->keepers);
  }
  enif_free(index);
}

size_t
nif_index_bytes(struct nif_index *index)
{
  enif_mutex_lock(index->keepers);
  const size_t bytes = index->bytes;
  enif_mutex_unlock(index->keepers);
  return bytes;
}
