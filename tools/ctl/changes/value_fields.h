// SPDX-License-Identifier: Apache-2.0
//
// Flattens a structured value into its fields. Each field has its whole path, so a line of a diff needs no context.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace keyway::ctl {

inline constexpr std::string_view kKubernetesProtobufMagic("k8s\0", 4);
inline constexpr std::string_view kCborMagic = "\xd9\xd9\xf7";

struct ValueField {
  std::string path;  // For example, spec.containers[0].image.
  std::string text;  // The bytes of a string, or the spelling of anything else.
  bool is_string = false;
};

// Collects the fields of one value, within the console's limits on the depth and the number of elements.
class FieldList {
 public:
  // Both return false if the value exceeds a limit. A decoder calls CountElement() for each element, even a container.
  bool CountElement(const std::string& path, size_t depth);
  bool Add(const std::string& path, std::string_view text, bool is_string = false);
  std::vector<ValueField>& fields() { return fields_; }

 private:
  std::vector<ValueField> fields_;
  size_t elements_ = 0, bytes_ = 0;
};

std::string JoinFieldPath(const std::string& path, std::string_view name);
std::string JoinItemPath(const std::string& path, size_t index);

// These return false if the input is malformed or exceeds a limit.
bool AddJsonFields(std::string_view json, const std::string& path, size_t depth, FieldList* out);
// `value` starts with kKubernetesProtobufMagic. The names come from the console's schema. A field that it lacks has a number.
bool AddKubernetesFields(std::string_view value, FieldList* out);

// Returns whether the value starts like a JSON object or array.
bool StartsLikeJson(std::string_view value);
// Decodes JSON, CBOR and Kubernetes' protobuf. Returns nothing for any other value, and for a malformed or huge one.
std::optional<std::vector<ValueField>> DecodeValueFields(std::string_view value);

}  // namespace keyway::ctl
