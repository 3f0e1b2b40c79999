/* SPDX-License-Identifier: Apache-2.0 */
#include "dist/tls_stream.h"

#include <sys/stat.h>

#include <openssl/err.h>

#include "base/log.h"

/* Bounds the replies that a peer can cause without reading them. */
#define RECORDS_BYTES_MAX (16 * TLS_STREAM_BYTES)

static uint64_t
hash_files(const struct tls_settings *settings)
{
  const char *const paths[] = { settings->cert_file, settings->key_file,
                                settings->ca_file };
  const uint64_t prime = UINT64_C(0x100000001b3);
  uint64_t hash = 1;
  for (size_t i = 0; i < sizeof paths / sizeof paths[0]; i++) {
    struct stat status;
    if (paths[i] != NULL && stat(paths[i], &status) == 0) {
      hash = hash * prime + (uint64_t)status.st_ino;
      hash = hash * prime + (uint64_t)status.st_size;
      hash = hash * prime + (uint64_t)status.st_ctim.tv_sec;
      hash = hash * prime + (uint64_t)status.st_ctim.tv_nsec;
    }
  }
  return hash;
}

static SSL_CTX *
current_context(struct tls_identity *identity)
{
  const uint64_t hash = hash_files(identity->settings);
  if (identity->context != NULL && hash == identity->files_hash) {
    return identity->context;
  }
  char error[TLS_ERROR_BYTES];
  SSL_CTX *const context = tls_context_new(identity->settings, error);
  if (context == NULL) {
    log_warning("cannot reload the TLS files: %s", error);
  } else {
    SSL_CTX_free(identity->context);
    identity->context = context;
    identity->files_hash = hash;
  }
  return identity->context;
}

void
tls_identity_deinit(struct tls_identity *identity)
{
  SSL_CTX_free(identity->context);
  identity->context = NULL;
}

/* Moves OpenSSL's output to stream->records. */
static bool
collect(struct tls_stream *stream)
{
  BIO *const output = SSL_get_wbio(stream->ssl);
  char *bytes = NULL;
  const long size = BIO_get_mem_data(output, &bytes);
  return size <= 0 ||
         (stream->records.size < RECORDS_BYTES_MAX &&
          outbox_put(&stream->records, term_slice(bytes, (size_t)size), NULL,
                     0) == 0 &&
          BIO_reset(output) == 1);
}

bool
tls_stream_init(struct tls_stream *stream, struct tls_identity *identity,
                struct holt_mem *mem, const char *host)
{
  outbox_init(&stream->records, mem);
  SSL_CTX *const context = current_context(identity);
  SSL *const ssl = context != NULL ? SSL_new(context) : NULL;
  if (ssl == NULL) {
    return false;
  }
  stream->ssl = ssl;
  SSL_set_bio(ssl, BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
  if (SSL_get_rbio(ssl) == NULL || SSL_get_wbio(ssl) == NULL) {
    return false;
  }
  if (host == NULL) {
    SSL_set_accept_state(ssl);
    return true;
  }
  ERR_clear_error();
  return tls_set_client(ssl, identity->settings, host) &&
         SSL_get_error(ssl, SSL_do_handshake(ssl)) == SSL_ERROR_WANT_READ &&
         collect(stream);
}

void
tls_stream_deinit(struct tls_stream *stream)
{
  SSL_free(stream->ssl);
  stream->ssl = NULL;
  outbox_deinit(&stream->records);
}

const char *
tls_stream_decrypt(struct tls_stream *stream, uint8_t *bytes, size_t *size)
{
  const int received = (int)*size;
  *size = 0;
  ERR_clear_error();
  if (BIO_write(SSL_get_rbio(stream->ssl), bytes, received) != received) {
    return "out of memory";
  }
  size_t more = 0;
  while (SSL_read_ex(stream->ssl, bytes + *size, 2 * TLS_STREAM_BYTES - *size,
                     &more) == 1) {
    *size += more;
  }
  const int error = SSL_get_error(stream->ssl, 0);
  const bool collected = collect(stream);
  if (error == SSL_ERROR_WANT_READ) {
    return collected ? NULL : "its TLS send buffer is full";
  }
  return error == SSL_ERROR_ZERO_RETURN
           ? "connection closed"
           : tls_explain(stream->ssl, stream->error);
}

bool
tls_stream_encrypt(struct tls_stream *stream, struct outbox *plain)
{
  struct term_slice piece;
  while (SSL_is_init_finished(stream->ssl) == 1 &&
         stream->records.size < TLS_STREAM_BYTES - SSL3_RT_MAX_PACKET_SIZE &&
         outbox_peek(plain, &piece, 1) == 1) {
    const int size = piece.size < SSL3_RT_MAX_PLAIN_LENGTH
                       ? (int)piece.size
                       : SSL3_RT_MAX_PLAIN_LENGTH;
    if (SSL_write(stream->ssl, piece.bytes, size) != size || !collect(stream)) {
      return false;
    }
    outbox_written(plain, (size_t)size);
  }
  return true;
}

bool
tls_stream_is_unanswered(const struct tls_stream *stream)
{
  return stream->ssl != NULL &&
         SSL_get_state(stream->ssl) == TLS_ST_CW_CLNT_HELLO;
}
