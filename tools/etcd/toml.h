// SPDX-License-Identifier: Apache-2.0
//
// The text of a keyway.toml that is put together option by option, each with what it comes from.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace keyway::etcd_flags {

// Values as they stand in the file.
std::string Quoted(std::string_view text);
std::string Quoted(const std::vector<std::string>& list);

class Toml {
 public:
  Toml();

  // `section`: "node", "cluster.members", or the plugin of an [[auth]]; see kSections in toml.cc. Setting an option twice
  // keeps the last value. `literal`: a value of the file.
  void Set(std::string_view section, std::string_view key, std::string literal, std::string_view source);
  std::string Text() const;

 private:
  struct Line {
    std::string key, literal, source;
  };
  std::vector<std::vector<Line>> sections_;  // As kSections.
};

}  // namespace keyway::etcd_flags
