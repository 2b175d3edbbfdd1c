/* SPDX-License-Identifier: Apache-2.0
 *
 * The TLS 1.2 ciphers that are enabled unless `ciphers` is set. They are etcd's, and all have forward secrecy. The Rust crate
 * has the same list in tls.rs. */
#ifndef KEYWAY_TLS_DEFAULT_CIPHERS_H
#define KEYWAY_TLS_DEFAULT_CIPHERS_H

#include <stdbool.h> /* NOLINT(modernize-deprecated-headers): this header is also C. */
#include <string.h>  /* NOLINT(modernize-deprecated-headers) */

/* `name` is OpenSSL's name of a cipher. */
static inline bool kw_is_default_cipher(const char *name) {
  if (strncmp(name, "ECDHE-ECDSA-", 12) != 0 && strncmp(name, "ECDHE-RSA-", 10) != 0) return false;
  const char *const algorithm = strchr(name + 6, '-') + 1;
  return strcmp(algorithm, "AES128-GCM-SHA256") == 0 || strcmp(algorithm, "AES256-GCM-SHA384") == 0 ||
         strcmp(algorithm, "CHACHA20-POLY1305") == 0 || strcmp(algorithm, "AES128-SHA") == 0 ||
         strcmp(algorithm, "AES256-SHA") == 0;
}

#endif /* KEYWAY_TLS_DEFAULT_CIPHERS_H */
