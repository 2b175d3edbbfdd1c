/* SPDX-License-Identifier: Apache-2.0
 *
 * Says why something failed, for plugins in C; those in C++ have keyway/error.hpp. */
#ifndef KEYWAY_ERROR_H
#define KEYWAY_ERROR_H

#include "keyway/abi.h"

#ifdef __cplusplus
extern "C" {
#endif

/* Fills `error` unless it is NULL, and returns `code`: return kw_fail(error, KW_NOT_FOUND, "no such file"); */
static inline int32_t kw_fail(kw_error *error, int32_t code, const char *text) {
  size_t length = 0;
  if (error == NULL) return code;
  error->code = code;
  error->detail = 0;
  error->reserved = 0;
  for (; text[length] != '\0' && length < sizeof error->text - 1; ++length)
    error->text[length] = text[length];
  error->text[length] = '\0';
  return code;
}

/* Ends an asynchronous call that was just made, with its reason; a code that is returned has none. What the call
 * returns then is what this returns: return kw_refuse(completion, KW_INVALID_ARGUMENT, "a password is too long"); */
static inline int32_t kw_refuse(kw_completion *completion, int32_t code, const char *text) {
  kw_error error = {sizeof error, 0, 0, 0, {0}};
  kw_fail(&error, code, text);
  completion->done(completion, code, &error);
  return KW_PENDING;
}

#ifdef __cplusplus
}
#endif
#endif /* KEYWAY_ERROR_H */
