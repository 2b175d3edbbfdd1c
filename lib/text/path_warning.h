// SPDX-License-Identifier: Apache-2.0
//
// No program expands "~" or "$VARIABLE" in a path. A service, an operator's shell and root have different variables, so one
// configuration would name different data for each of them. Keyway's own options and flags refuse such a path
// (ambiguous_value.h). etcd's flags must take it as it is written, so they warn.
#pragma once

#include <algorithm>
#include <cctype>
#include <cstddef>
#include <initializer_list>
#include <optional>
#include <string>
#include <string_view>

namespace keyway {

// Returns whether the name of an option or a flag says that its value is a path. The name may start with its section.
inline bool IsPathName(std::string_view name) {
  name.remove_prefix(name.rfind('.') + 1);
  const std::string_view last_word = name.substr(name.find_last_of("_-") + 1);
  const auto is_one_of = [](std::string_view word, std::initializer_list<std::string_view> words) {
    return std::ranges::find(words, word) != words.end();
  };
  return is_one_of(last_word, {"file", "files", "dir", "directory", "folder", "path", "socket", "config",
                               "cert", "cacert"}) ||
         is_one_of(name, {"to", "restore_from", "log-outputs"});
}

// Returns the leading "~" or "~user", or else the first $NAME, ${NAME} or $(NAME). It is empty if there is none.
inline std::string_view FindUnexpandedPart(std::string_view path) {
  if (path.starts_with('~')) return path.substr(0, path.find('/'));
  const auto is_name_part = [](char c) {
    return std::isalnum(static_cast<unsigned char>(c)) != 0 || c == '_';
  };
  for (size_t at = path.find('$'); at != std::string_view::npos; at = path.find('$', at + 1)) {
    const std::string_view rest = path.substr(at + 1);
    if (rest.starts_with('{') || rest.starts_with('(')) {
      return path.substr(at, std::min(rest.find_first_of("})"), rest.size()) + 2);
    }
    const auto name_bytes = static_cast<size_t>(std::ranges::find_if_not(rest, is_name_part) - rest.begin());
    if (name_bytes > 0) return path.substr(at, name_bytes + 1);
  }
  return {};
}

// Returns the path in `value`, or an empty text. Without `is_path`, only the URL of a file or a Unix socket has one.
inline std::string_view ExtractPath(std::string_view value, bool is_path) {
  for (const std::string_view scheme : {"unix:", "unixs:", "file:"}) {
    if (!value.starts_with(scheme)) continue;
    value.remove_prefix(scheme.size());
    return value.substr(value.starts_with("//") ? 2 : 0);
  }
  return is_path ? value : std::string_view();
}

// Returns a warning if `value` has a path that a shell would have expanded.
inline std::optional<std::string> FindPathWarning(std::string_view value, bool is_path = true) {
  const std::string_view path = ExtractPath(value, is_path), part = FindUnexpandedPart(path);
  if (part.empty()) return std::nullopt;
  return "\"" + std::string(part) + "\" is not expanded, so " + std::string(value) +
         " is used as it is written" + (part.data() == path.data() ? ", below the working directory" : "") +
         ". Write the full path, and move any files that are already there";
}

}  // namespace keyway
