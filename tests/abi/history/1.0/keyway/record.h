/* SPDX-License-Identifier: Apache-2.0
 *
 * Reads a record: one version of a key, as requests and watches of kernel.h give it. Allocates nothing. */
#ifndef KEYWAY_RECORD_H
#define KEYWAY_RECORD_H

#include "keyway/abi.h"

#ifdef __cplusplus
extern "C" {
#endif

typedef struct kw_record {
  kw_slice key, value;     /* they point into the record, and live as long as it */
  int64_t create_revision; /* 0: the record is a deletion, with key and mod_revision only */
  int64_t mod_revision, version;
  int64_t lease; /* 0: none */
} kw_record;

/* Returns the end of the number, NULL if there is none before `end`. */
static inline const uint8_t *kw_read_varint(const uint8_t *at, const uint8_t *end, uint64_t *out) {
  *out = 0;
  for (unsigned shift = 0; shift < 64 && at != end; shift += 7) {
    const uint8_t byte = *at++;
    *out |= (uint64_t)(byte & 0x7f) << shift;
    if (byte < 0x80) return at;
  }
  return NULL;
}

/* KW_OK, or KW_DATA_LOSS for bytes that are no record; then *out is zero. Fields that are added later are skipped. */
static inline int32_t kw_read_record(kw_slice record, kw_record *out) {
  const uint8_t *at = record.ptr, *const end = record.len == 0 ? record.ptr : record.ptr + record.len;
  kw_record read = {{NULL, 0}, {NULL, 0}, 0, 0, 0, 0};
  const kw_record none = read;
  *out = none;
  while (at != end) {
    uint64_t tag, number;
    if ((at = kw_read_varint(at, end, &tag)) == NULL) return KW_DATA_LOSS;
    if ((at = kw_read_varint(at, end, &number)) == NULL) return KW_DATA_LOSS;
    if ((tag & 7) == 2) { /* that many bytes follow */
      const kw_slice bytes = {at, (size_t)number};
      if (number > (uint64_t)(end - at)) return KW_DATA_LOSS;
      at += number;
      if (tag >> 3 == 1) read.key = bytes;
      if (tag >> 3 == 5) read.value = bytes;
    } else if ((tag & 7) != 0) {
      return KW_DATA_LOSS;
    } else if (tag >> 3 == 2) {
      read.create_revision = (int64_t)number;
    } else if (tag >> 3 == 3) {
      read.mod_revision = (int64_t)number;
    } else if (tag >> 3 == 4) {
      read.version = (int64_t)number;
    } else if (tag >> 3 == 6) {
      read.lease = (int64_t)number;
    }
  }
  *out = read;
  return KW_OK;
}

#ifdef __cplusplus
}
#endif
#endif /* KEYWAY_RECORD_H */
