// SPDX-License-Identifier: Apache-2.0
//
// Reads a YAML or JSON file into a tree, with aliases and merge keys resolved as etcd resolves them.
//
// The parser is libyaml, of which Go's YAML package is a port. The size of the file, the nesting and the size after
// alias expansion are limited, so that any input is handled quickly and in little memory.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

namespace keyway::etcd_flags {

struct YamlNode;
using YamlNodePtr = std::shared_ptr<const YamlNode>;  // An alias shares the node of its anchor.

struct YamlNode {
  enum class Type : uint8_t { kNull, kScalar, kList, kMap };

  Type type = Type::kNull;
  bool is_merge_key = false;
  size_t line = 0;
  size_t expanded_bytes = 0;  // The cost of this node if all aliases were copies.
  std::string text;
  std::vector<YamlNodePtr> items;
  std::map<std::string, YamlNodePtr> entries;  // Of duplicate keys, the last one wins.
};

// Returns the first document of the file; an empty file gives a null node. On failure, returns nullptr and sets `error`
// to a message that names the file.
YamlNodePtr LoadYaml(const std::string& path, std::string* error);

}  // namespace keyway::etcd_flags
