// SPDX-License-Identifier: Apache-2.0
//
// The text of a keyway.toml that is put together option by option, each with what it comes from.
#pragma once

#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "host/common/base_config.h"
#include "host/config/document.h"

namespace keyway::etcd_flags {

// Values as they stand in the file.
inline std::string Quoted(std::string_view text) { return QuoteToml(text); }
std::string Quoted(const std::vector<std::string>& list);

// In every method, `section` is "node", "cluster.members", or the plugin of an [[auth]]; see kSections in toml.cc.
class Toml {
 public:
  // Starts with the sections of `base`, which must outlive this object.
  explicit Toml(const base_config::BaseConfig& base);

  // Setting an option twice keeps the last value. `literal`: a value of the file. An empty `source` means that no flag was
  // given, and makes the value a default.
  void Set(std::string_view section, std::string_view key, std::string literal, std::string_view source);
  // Sets an option unless the base has it. `note` becomes its comment.
  void SetDefault(std::string_view section, std::string_view key, std::string literal, std::string_view note);
  void Unset(std::string_view section, std::string_view key);
  // Leaves out a section, whatever is set in it later.
  void Remove(std::string_view section);

  // Returns the section of the base that `section` stands for, or null.
  const base_config::Section* FindBase(std::string_view section) const;
  // The reverse of FindBase(). Returns an empty name if no flag concerns the section.
  std::string_view NameOf(const base_config::Section& base) const;
  bool BaseHas(std::string_view section, std::string_view key) const;
  // Returns the option's current literal, or an empty string.
  std::string Get(std::string_view section, std::string_view key) const;
  // Fills `base_lines` as Plan describes it.
  std::string Text(std::map<int64_t, std::string>* base_lines) const;

 private:
  struct Line {
    std::string key, literal, source;
    uint32_t base_line = 0;
  };
  struct Table {
    std::string_view name;  // Empty for a section of the base that no flag concerns.
    std::string header;
    std::string_view plugin;  // Printed first. A section of the base has its plugin among its lines.
    const base_config::Section* base = nullptr;
    bool is_always = true;  // It is printed even without lines.
    std::vector<Line> lines = {};
  };
  std::vector<Table> tables_;
};

}  // namespace keyway::etcd_flags
