/* SPDX-License-Identifier: Apache-2.0 */
#include "tls.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>

#include <openssl/err.h>
#include <openssl/x509v3.h>

bool
tls_is_enabled(const struct tls_settings *settings)
{
  return settings->cert_file != NULL || settings->key_file != NULL ||
         settings->ca_file != NULL || settings->server_name != NULL;
}

static const char *
first_error(void)
{
  const unsigned long code = ERR_peek_error();
  const char *const text = ERR_GET_LIB(code) == ERR_LIB_SYS
                             ? strerror(ERR_GET_REASON(code))
                             : ERR_reason_error_string(code);
  return text != NULL ? text : "connection closed";
}

/* Adds the host check to OpenSSL's verification.  Like OTP, it accepts an IP
 * address as either kind of subject alternative name. */
static int
verify(int ok, X509_STORE_CTX *store)
{
  const SSL *const ssl =
    X509_STORE_CTX_get_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx());
  const char *const host = SSL_get_app_data(ssl);
  if (ok != 1 || host == NULL || X509_STORE_CTX_get_error_depth(store) > 0) {
    return ok;
  }
  X509 *const cert = X509_STORE_CTX_get_current_cert(store);
  if (X509_check_ip_asc(cert, host, 0) == 1 ||
      (host[0] != '.' && X509_check_host(cert, host, 0, 0, NULL) == 1)) {
    return 1;
  }
  X509_STORE_CTX_set_error(store, X509_V_ERR_HOSTNAME_MISMATCH);
  return 0;
}

static bool
refuse(char *error, const char *flag, const char *path, const char *expected)
{
  (void)snprintf(error, TLS_ERROR_BYTES, "--tls-%s-file %s: %s; expected %s",
                 flag, path, first_error(), expected);
  ERR_clear_error();
  return false;
}

static bool
load(SSL_CTX *context, const struct tls_settings *settings, char *error)
{
  const char *const key =
    settings->key_file != NULL ? settings->key_file : settings->cert_file;
  /* Without a password, OpenSSL would prompt for one. */
  static char no_password[] = "";
  SSL_CTX_set_default_passwd_cb_userdata(context, no_password);
  ERR_clear_error();
  if (SSL_CTX_use_certificate_chain_file(context, settings->cert_file) != 1) {
    return refuse(error, "cert", settings->cert_file, "a PEM certificate");
  }
  if (SSL_CTX_use_PrivateKey_file(context, key, SSL_FILETYPE_PEM) != 1 ||
      SSL_CTX_check_private_key(context) != 1) {
    return refuse(error, "key", key, "the certificate's unencrypted PEM key");
  }
  if (SSL_CTX_load_verify_locations(context, settings->ca_file, NULL) != 1) {
    return refuse(error, "ca", settings->ca_file, "PEM certificates");
  }
  return true;
}

SSL_CTX *
tls_context_new(const struct tls_settings *settings,
                char error[TLS_ERROR_BYTES])
{
  if (settings->cert_file == NULL || settings->ca_file == NULL) {
    (void)snprintf(error, TLS_ERROR_BYTES,
                   "--tls-%s-file is missing; TLS needs a certificate and a CA",
                   settings->cert_file == NULL ? "cert" : "ca");
    return NULL;
  }
  (void)snprintf(error, TLS_ERROR_BYTES, "cannot initialize OpenSSL");
  SSL_CTX *const context = SSL_CTX_new(TLS_method());
  if (context == NULL ||
      SSL_CTX_set_min_proto_version(context, TLS1_2_VERSION) != 1 ||
      !load(context, settings, error)) {
    SSL_CTX_free(context);
    return NULL;
  }
  SSL_CTX_set_verify(context, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT,
                     verify);
  /* OTP renegotiates a TLS 1.2 connection after renegotiate_at records. Only a
   * peer with a verified certificate gets that far. */
  (void)SSL_CTX_set_options(context, SSL_OP_ALLOW_CLIENT_RENEGOTIATION);
  /* No session resumption: each connection is verified in full. */
  (void)SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
  (void)SSL_CTX_set_options(context, SSL_OP_NO_TICKET);
  (void)SSL_CTX_set_num_tickets(context, 0);
  return context;
}

bool
tls_set_client(SSL *ssl, const struct tls_settings *settings, const char *host)
{
  SSL_set_connect_state(ssl);
  if (settings->server_name != NULL) {
    if (strcmp(settings->server_name, "disable") == 0) {
      return true;
    }
    host = settings->server_name;
  }
  struct in6_addr address;
  const bool numeric = inet_pton(AF_INET, host, &address) == 1 ||
                       inet_pton(AF_INET6, host, &address) == 1;
  return SSL_set_app_data(ssl, host) == 1 &&
         (numeric || SSL_set_tlsext_host_name(ssl, host) == 1);
}

static const char *
advice(int reason)
{
  switch (reason) {
  case SSL_R_WRONG_VERSION_NUMBER:
  case SSL_R_UNKNOWN_PROTOCOL:
  case SSL_R_PACKET_LENGTH_TOO_LONG:
    return "; the peer does not seem to use TLS";
  case SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE:
    return "; give the peer a client certificate";
  default:
    return reason > SSL_AD_REASON_OFFSET && reason < SSL_AD_REASON_OFFSET + 256
             ? "; check that the peer accepts --tls-cert-file"
             : "";
  }
}

const char *
tls_explain(const SSL *ssl, char error[TLS_ERROR_BYTES])
{
  const long result = SSL_get_verify_result(ssl);
  if (result == X509_V_ERR_HOSTNAME_MISMATCH) {
    (void)snprintf(error, TLS_ERROR_BYTES,
                   "TLS: its certificate is not valid for %s; give the name "
                   "in the certificate with --tls-server-name",
                   (const char *)SSL_get_app_data(ssl));
  } else if (result != X509_V_OK) {
    (void)snprintf(error, TLS_ERROR_BYTES,
                   "TLS: its certificate fails verification against "
                   "--tls-ca-file: %s",
                   X509_verify_cert_error_string(result));
  } else {
    (void)snprintf(error, TLS_ERROR_BYTES, "TLS: %s%s", first_error(),
                   advice(ERR_GET_REASON(ERR_peek_error())));
  }
  ERR_clear_error();
  return error;
}
