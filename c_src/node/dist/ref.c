/* SPDX-License-Identifier: Apache-2.0 */
#include "dist/ref.h"

#include <string.h>

#define WORDS 3u
#define FIRST_BITS 18u
#define FIRST_MAX ((1u << FIRST_BITS) - 1)

void
ref_put(struct term_writer *writer, const struct dist *dist, uint32_t owner,
        uint64_t number)
{
  const char *const node = dist_name(dist);
  const uint32_t words[WORDS] = { (uint32_t)(number & FIRST_MAX),
                                  (uint32_t)(number >> FIRST_BITS), owner };
  term_put_reference(writer, term_slice(node, strlen(node)),
                     dist_creation(dist), words, WORDS);
}

uint64_t
ref_read(struct holt_etf_reader *reader, const struct dist *dist,
         uint32_t owner)
{
  struct holt_etf_token token;
  if (holt_etf_next(reader, &token) != 0 || token.type != HOLT_ETF_REFERENCE ||
      token.words_count != WORDS || token.words[0] > FIRST_MAX ||
      token.words[2] != owner || token.creation != dist_creation(dist) ||
      !term_slice_is(term_slice(token.node, token.node_size),
                     dist_name(dist))) {
    return 0;
  }
  return token.words[0] | (uint64_t)token.words[1] << FIRST_BITS;
}
