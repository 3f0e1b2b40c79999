/* SPDX-License-Identifier: Apache-2.0 */
/* The byte stream from a C program.  The first byte is the size of the pieces
 * in which the rest arrives. */
#include <string.h>

#include "dist/frame.h"
#include "fuzz.h"
#include "socket/request.h"

static void
check_term(struct term_slice term, struct term_slice frame,
           struct holt_mem *mem)
{
  if (term.size == 0) {
    return;
  }
  FUZZ_CHECK(term.bytes > frame.bytes &&
             term.bytes + term.size <= frame.bytes + frame.size);
  FUZZ_CHECK(holt_etf_check(term.bytes, term.size) == 0);
  const size_t before = mem->bytes;
  (void)request_check_term(term, mem);
  FUZZ_CHECK(mem->bytes == before);
}

static bool
check_frame(struct term_slice frame, struct holt_mem *mem)
{
  struct request request;
  if (request_read(&request, frame) != NULL) {
    return false;
  }
  FUZZ_CHECK(request.op >= SOCKET_HELLO && request.op <= SOCKET_OP_MAX);
  FUZZ_CHECK(request.entity.flags <= SOCKET_FLAGS &&
             request.timeout_ms <= UINT32_MAX);
  FUZZ_CHECK(request.instance.size <= (size_t)HOLT_ETF_ATOM_BYTES_MAX);
  FUZZ_CHECK(request.value.size == 0 || request.key.size > 0);
  check_term(request.key, frame, mem);
  check_term(request.value, frame, mem);
  /* A frame has one length: without its last byte it is invalid. */
  FUZZ_CHECK(request_read(&request, term_slice(frame.bytes, frame.size - 1)) !=
             NULL);
  return true;
}

void
fuzz_one(const uint8_t *bytes, size_t size)
{
  struct fuzz_input input = fuzz_input(bytes, size);
  const size_t piece_size = 1 + (size_t)fuzz_u8(&input);
  struct heap heap;
  struct frame_reader reader;
  heap_init(&heap);
  frame_reader_init(&reader, &heap.mem, SOCKET_LENGTH_BYTES,
                    SOCKET_FRAME_BYTES_MAX);
  bool open = true;
  while (open && !fuzz_is_used_up(&input)) {
    struct hex piece = fuzz_bytes(&input, piece_size);
    struct term_slice rest = term_slice(piece.bytes, piece.size);
    struct term_slice frame;
    int rv = 0;
    while (open && (rv = frame_reader_next(&reader, &rest, &frame)) != 0) {
      open = rv == 1 && check_frame(frame, &heap.mem);
    }
    /* A length that is only announced costs nothing. */
    FUZZ_CHECK(heap.mem.bytes <= 2 * size + FRAME_KEEP_BYTES);
    hex_delete(&piece);
  }
  frame_reader_deinit(&reader);
  fuzz_heap_end(&heap);
}

static void
put_frame(struct holt_buf *out, enum socket_op op, const char *terms,
          size_t size)
{
  uint8_t head[SOCKET_HEAD_BYTES];
  socket_write_head(head, op, 7, size);
  holt_buf_put(out, head, sizeof head);
  holt_buf_put(out, terms, size);
}

#define NAME "m\0\0\0\1r"
#define KEY "h\2w\1ka\7"
#define MAP "t\0\0\0\2a\1t\0\0\0\2w\1ajd\0\1aja\2j"
#define SEED(name, op, terms)                                                  \
  {                                                                            \
    name, op, terms, sizeof(terms) - 1                                         \
  }

void
fuzz_seeds(fuzz_seed seed)
{
  static const struct {
    const char *name;
    enum socket_op op;
    const char *terms;
    size_t size;
  } seeds[] = {
    SEED("register", SOCKET_REGISTER, NAME KEY MAP),
    SEED("whereis", SOCKET_WHEREIS, NAME KEY),
    SEED("call", SOCKET_CALL, NAME KEY KEY),
    SEED("cancel", SOCKET_CANCEL, "a\7"),
    SEED("reply", SOCKET_REPLY, KEY MAP),
    SEED("close", SOCKET_CLOSE, ""),
    SEED("entity", SOCKET_ENTITY, NAME KEY MAP "a\7n\6\0\1\2\3\4\5\1a\3a\77"),
    SEED("entries", SOCKET_ENTRIES, NAME "a\0"),
    SEED("members", SOCKET_MEMBERS, NAME KEY "a\1"),
    SEED("watch", SOCKET_WATCH_GROUP, NAME KEY),
    SEED("standby", SOCKET_STANDBY, NAME KEY KEY),
    SEED("timed_call", SOCKET_TIMED_CALL, NAME KEY KEY "a\77"),
    SEED("next_holder", SOCKET_NEXT_HOLDER, "a\7"),
  };
  struct heap heap;
  heap_init(&heap);
  for (size_t i = 0; i < sizeof seeds / sizeof seeds[0]; i++) {
    struct holt_buf out;
    holt_buf_init(&out, &heap.mem, 0);
    holt_buf_put_u8(&out, (uint8_t)(i * 20));
    put_frame(&out, SOCKET_HELLO, "a\1", 2);
    put_frame(&out, seeds[i].op, seeds[i].terms, seeds[i].size);
    seed(seeds[i].name, out.data, out.size);
    holt_buf_deinit(&out);
  }
  fuzz_heap_end(&heap);
}
