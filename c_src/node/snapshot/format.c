/* SPDX-License-Identifier: Apache-2.0 */
#include "snapshot/format.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include <openssl/evp.h>

#define MAGIC "HOLTSNAP"
#define MAGIC_BYTES (sizeof MAGIC - 1)
#define PREFIX_BYTES (MAGIC_BYTES + 4)

#define REFUSE(reader, ...)                                                    \
  ((void)snprintf((reader)->error, sizeof(reader)->error, __VA_ARGS__), false)

void
snapshot_put_header(struct term_writer *out,
                    const struct snapshot_header *header)
{
  term_put_raw(out, MAGIC, MAGIC_BYTES);
  term_put_u32(out, SNAPSHOT_VERSION);
  term_put_u64(out, header->policy);
  term_put_u8(out, (uint8_t)strlen(header->name));
  term_put_raw(out, header->name, strlen(header->name));
}

void
snapshot_put_chunk(struct term_writer *out, struct term_slice chunk)
{
  term_put_u32(out, (uint32_t)chunk.size);
  term_put_slice(out, chunk);
}

static uint64_t
decode(const uint8_t *bytes, size_t size)
{
  uint64_t value = 0;
  for (size_t i = 0; i < size; i++) {
    value = value << 8 | bytes[i];
  }
  return value;
}

static bool
read_bytes(struct snapshot_reader *reader, void *bytes, size_t size)
{
  if (size > reader->left || fread(bytes, 1, size, reader->file) != size) {
    return REFUSE(reader, "%s",
                  ferror(reader->file) != 0 ? strerror(errno)
                                            : "it is damaged (truncated)");
  }
  reader->left -= size;
  return true;
}

/* Limits reading to the bytes from one offset to another. */
static bool
select_range(struct snapshot_reader *reader, off_t from, off_t to)
{
  reader->left = to > from ? (uint64_t)(to - from) : 0;
  return fseeko(reader->file, from, SEEK_SET) == 0 ||
         REFUSE(reader, "%s", strerror(errno));
}

static bool
check_version(struct snapshot_reader *reader)
{
  uint8_t prefix[PREFIX_BYTES];
  if (!read_bytes(reader, prefix, sizeof prefix)) {
    return false;
  }
  if (memcmp(prefix, MAGIC, MAGIC_BYTES) != 0) {
    return REFUSE(reader, "it is not a holt snapshot");
  }
  const unsigned version = (unsigned)decode(prefix + MAGIC_BYTES, 4);
  return version == SNAPSHOT_VERSION ||
         REFUSE(reader,
                "it has format version %u, and this holtd reads version %u; "
                "use the holtd that wrote it",
                version, SNAPSHOT_VERSION);
}

static bool
check_sum(struct snapshot_reader *reader)
{
  uint8_t block[65536];
  uint8_t sum[SNAPSHOT_CHECKSUM_BYTES];
  EVP_MD_CTX *const hash = EVP_MD_CTX_new();
  bool hashed =
    hash != NULL && EVP_DigestInit_ex(hash, EVP_sha256(), NULL) == 1;
  bool ok = true;
  while (ok && hashed && reader->left > sizeof sum) {
    const uint64_t left = reader->left - sizeof sum;
    const size_t size = left < sizeof block ? (size_t)left : sizeof block;
    ok = read_bytes(reader, block, size);
    hashed = !ok || EVP_DigestUpdate(hash, block, size) == 1;
  }
  hashed = hashed && EVP_DigestFinal_ex(hash, sum, NULL) == 1;
  EVP_MD_CTX_free(hash);
  if (!hashed) {
    return REFUSE(reader, "SHA-256 is not available");
  }
  return ok && read_bytes(reader, block, sizeof sum) &&
         (memcmp(block, sum, sizeof sum) == 0 ||
          REFUSE(reader, "it is damaged (wrong checksum)"));
}

bool
snapshot_read_header(struct snapshot_reader *reader, FILE *file)
{
  *reader = (struct snapshot_reader){ .file = file };
  struct snapshot_header *const header = &reader->header;
  const off_t size = fseeko(file, 0, SEEK_END) == 0 ? ftello(file) : 0;
  uint8_t fields[9];
  if (!select_range(reader, 0, size) || !check_version(reader) ||
      !select_range(reader, 0, size) || !check_sum(reader) ||
      !select_range(reader, PREFIX_BYTES,
                    size - (off_t)SNAPSHOT_CHECKSUM_BYTES) ||
      !read_bytes(reader, fields, sizeof fields) ||
      !read_bytes(reader, header->name, fields[8])) {
    return false;
  }
  header->policy = decode(fields, 8);
  return header->policy == HOLT_POLICY_MAP ||
         header->policy == HOLT_POLICY_CHILDREN ||
         REFUSE(reader, "it holds neither a map nor a supervisor");
}

/* Returns as holt_map_load() does. */
static int
read_chunk(struct snapshot_reader *reader, struct holt_replica *replica,
           const struct holt_time *now)
{
  uint8_t length[4];
  const size_t size = read_bytes(reader, length, sizeof length)
                        ? (size_t)decode(length, sizeof length)
                        : 0;
  if (size == 0 || size > reader->left) {
    return HOLT_ERR_MALFORMED;
  }
  uint8_t *const chunk = malloc(size);
  if (chunk == NULL) {
    return HOLT_ERR_NOMEM;
  }
  const int rv = read_bytes(reader, chunk, size)
                   ? holt_map_load(replica, now, chunk, size)
                   : HOLT_ERR_MALFORMED;
  free(chunk);
  return rv;
}

bool
snapshot_read_chunks(struct snapshot_reader *reader,
                     struct holt_replica *replica, const struct holt_time *now)
{
  int rv = HOLT_MORE;
  while (rv == HOLT_MORE) {
    rv = read_chunk(reader, replica, now);
  }
  if (rv != 0) {
    return REFUSE(reader, "its entries cannot be read (%s)",
                  holt_error_text(rv));
  }
  return reader->left == 0 || REFUSE(reader, "it is damaged (trailing bytes)");
}
