// SPDX-License-Identifier: Apache-2.0
#include "host/live/edited_options.h"

#include <algorithm>
#include <iomanip>
#include <optional>
#include <sstream>
#include <string_view>

#include "absl/strings/numbers.h"

namespace keyway {
namespace {

constexpr char kOptionsMark[] = "options-1";

// The manual changes these without a restart, and keyway-etcd derives them from the member's data.
constexpr std::string_view kBootstrapPrefixes[] = {
    "cluster.members.",         "cluster.state",    "cluster.token",
    "cluster.initial_",         "cluster.restore_", "cluster.standby_peer_urls",
    "cluster.force_new_cluster"};

// No entry of the result is live, so MergeReloadedFile() reports every difference.
std::optional<OptionTable> DecodeOptions(const std::string& encoded) {
  std::istringstream text(encoded);
  const auto read = [&text](std::string* word) { return static_cast<bool>(text >> std::quoted(*word)); };
  std::string section, source, count_text;
  if (!read(&section) || section != kOptionsMark) return std::nullopt;
  OptionTable table;
  while (read(&section)) {
    NamedOption& entry = table.emplace_back();
    size_t count = 0;
    if (!read(&entry.option.key) || !read(&source) || !read(&count_text) ||
        !absl::SimpleAtoi(count_text, &count))
      return std::nullopt;
    entry.section = section;
    entry.source = source == "set" ? OptionSource::kFile : OptionSource::kDefault;
    entry.option.is_list = true;
    for (; count > 0; --count) {
      if (!read(&entry.option.values.emplace_back())) return std::nullopt;
    }
  }
  return table;
}

}  // namespace

std::string EncodeOptions(const OptionTable& table) {
  std::vector<std::string> words = {kOptionsMark};
  for (const NamedOption& entry : table) {
    words.insert(words.end(),
                 {entry.section, entry.option.key, entry.source == OptionSource::kDefault ? "default" : "set",
                  std::to_string(entry.option.values.size())});
    words.insert(words.end(), entry.option.values.begin(), entry.option.values.end());
  }
  std::ostringstream text;
  for (const std::string& word : words) text << std::quoted(word) << ' ';
  return text.str();
}

std::vector<std::string> ListEditedOptions(const OptionTable& running, const std::string& encoded) {
  const std::optional<OptionTable> now = DecodeOptions(EncodeOptions(running)), next = DecodeOptions(encoded);
  if (!now || !next || next->empty()) return {};
  std::vector<OptionChange> changes;
  MergeReloadedFile(*now, *next, &changes);
  std::vector<std::string> names;
  for (const OptionChange& change : changes) {
    const auto is_prefix = [&change](std::string_view prefix) { return change.name.starts_with(prefix); };
    const NamedOption* const own = FindOption(running, change.name);
    const bool has_flag = own != nullptr && own->source == OptionSource::kFlag;
    if (!has_flag && std::ranges::none_of(kBootstrapPrefixes, is_prefix)) names.push_back(change.name);
  }
  return names;
}

}  // namespace keyway
