// SPDX-License-Identifier: Apache-2.0
//
// Who asks, as it stands in front of each command in the log and behind a question between members:
//
//   u8 version | u8 kind | bytes name | from version 2 on: varint shown_at
//
// From version 4 on, the kind may be KW_CALLER_EXTERNAL. Its name contains the roles that the member which took the
// request has mapped, so the other members need neither the token nor the same configuration.
//
// The version is that of the whole command, the lowest that has what it says. A member that does not know it says so and applies nothing: two that
// read the same bytes in two ways would hold different states from then on.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>

#include "kernel/base/bytes.h"
#include "kernel/base/coding.h"
#include "keyway/host.h"
#include "keyway/kernel.h"

namespace keyway {

inline constexpr uint8_t kCommandVersion = 4;  // The highest that is known.
inline constexpr uint8_t kExternalCallerVersion = 4;

// The fields in the name of a KW_CALLER_EXTERNAL. Each of them is followed by a zero byte.
class ExternalFields {
 public:
  explicit ExternalFields(const kw_caller& caller) : rest_(ToView(caller.name)) {}
  bool empty() const { return rest_.empty(); }
  // Returns an empty text after the last field.
  std::string_view TakeNext() {
    const std::string_view field = rest_.substr(0, rest_.find('\0'));
    rest_.remove_prefix(std::min(rest_.size(), field.size() + 1));
    return field;
  }

 private:
  std::string_view rest_;
};

// Returns the caller's name as people should see it.
inline std::string_view DisplayNameOf(const kw_caller& caller) {
  return caller.kind == KW_CALLER_EXTERNAL ? ExternalFields(caller).TakeNext() : ToView(caller.name);
}

// Returns the name of the stored user whose rights the caller has, or an empty text.
inline std::string_view StoredUserOf(const kw_caller& caller) {
  if (caller.kind == KW_CALLER_USER) return ToView(caller.name);
  if (caller.kind != KW_CALLER_EXTERNAL) return {};
  ExternalFields fields(caller);
  fields.TakeNext();
  return fields.TakeNext();
}

// Whether it says who asks, and nothing else.
inline bool IsSound(const kw_caller& caller) {
  const size_t length = caller.name.len;
  if (caller.kind == KW_CALLER_USER) return length != 0 && length <= KW_CALLER_NAME_BYTES_MAX;
  if (caller.kind == KW_CALLER_EXTERNAL) {
    const std::string_view name = ToView(caller.name);
    // The name for display is not empty, and the field of the stored user exists.
    return length >= 3 && length <= KW_CLIENT_NAME_BYTES_MAX && name.front() != '\0' && name.back() == '\0' &&
           name.find('\0') != length - 1 && caller.shown_at == 0;
  }
  return (caller.kind == KW_CALLER_ANONYMOUS || caller.kind == KW_CALLER_INTERNAL) && length == 0;
}

inline bool IsSame(const kw_caller& a, const kw_caller& b) {
  return a.kind == b.kind && ToView(a.name) == ToView(b.name) && a.shown_at == b.shown_at;
}

// `version_min` is the version that introduced the command.
inline void PutCaller(const kw_caller& caller, std::string* out, uint8_t version_min = 1) {
  if (caller.kind == KW_CALLER_EXTERNAL) version_min = std::max(version_min, kExternalCallerVersion);
  const uint8_t version = std::max<uint8_t>(version_min, caller.shown_at != 0 ? 2 : 1);
  out->push_back(static_cast<char>(version));
  out->push_back(static_cast<char>(caller.kind));
  PutBytes(out, ToView(caller.name));
  if (version >= 2) PutVarint(out, caller.shown_at);
}

// False if it is malformed, or of an unknown `version`. The name points into what is read.
inline bool ReadCaller(Reader* reader, uint8_t* version, kw_caller* caller) {
  *version = reader->Byte();
  if (*version == 0 || *version > kCommandVersion) return false;
  *caller = {.kind = reader->Byte()};
  caller->name = ToSlice(reader->Bytes());
  if (*version >= 2) caller->shown_at = reader->Varint();
  if (caller->kind == KW_CALLER_EXTERNAL && *version < kExternalCallerVersion) return false;
  return reader->ok() && IsSound(*caller);
}

// Why bytes that members send or keep are not understood. `version`: as they name it, 0 if they do not.
inline std::string NotUnderstood(uint8_t version) {
  if (version <= kCommandVersion) {
    return "cannot be decoded: it is corrupt, or an incompatible release wrote it";
  }
  return "has command version " + std::to_string(version) + ", but this release supports up to version " +
         std::to_string(kCommandVersion) + ". Upgrade Keyway on this member";
}

}  // namespace keyway
