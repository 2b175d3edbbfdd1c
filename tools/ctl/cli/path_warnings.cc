// SPDX-License-Identifier: Apache-2.0
#include "cli/path_warnings.h"

#include <algorithm>
#include <cstdio>
#include <optional>
#include <string_view>
#include <variant>

#include "absl/strings/match.h"
#include "cli/context.h"
#include "cli/etcd_names.h"
#include "output/output.h"
#include "text/ambiguous_value.h"

namespace keyway::ctl {
namespace {

// These flags take a path, although IsPathName() cannot tell that from their names.
constexpr std::string_view kOtherPathFlags[] = {"key",   "dest-key",    "from-key",  "output",
                                                "junit", "lock",        "sdk",       "plugins",
                                                "inner", "from-plugin", "to-plugin", "from"};
// These flags take a plugin's option as KEY=VALUE.
constexpr std::string_view kPluginOptionFlags[] = {"from", "to", "option", "inner-option"};
// A usage with one of these words has only paths as its arguments.
constexpr std::string_view kPathArgumentWords[] = {"file", "directory", "library", ".toml"};

std::vector<std::string> ListFlagTexts(const Command::Flag& flag) {
  if (auto* const* const text = std::get_if<std::string*>(&flag.value)) return {**text};
  if (auto* const* const texts = std::get_if<std::vector<std::string>*>(&flag.value)) return **texts;
  return {};
}

std::optional<std::string> JudgeTypedPath(std::string_view text, bool is_path) {
  if (text.starts_with("s3://")) return std::nullopt;  // An existing object has no other spelling.
  return RunsAsEtcdTool() ? FindPathWarning(text, is_path) : FindAmbiguousPath(text, is_path);
}

void AddFlagWarnings(const Command::Flag& flag, std::vector<std::string>* warnings) {
  for (std::string text : ListFlagTexts(flag)) {
    bool is_path = IsPathName(flag.name) || std::ranges::count(kOtherPathFlags, flag.name) != 0;
    const size_t equals = text.find('=');
    if (equals != std::string::npos && std::ranges::count(kPluginOptionFlags, flag.name) != 0) {
      is_path = IsPathName(text.substr(0, equals));
      text.erase(0, equals + 1);
    }
    if (!is_path && flag.name != "endpoints") continue;
    if (const auto warning = JudgeTypedPath(text, is_path))
      warnings->push_back("--" + flag.name + ": " + *warning);
  }
}

std::vector<std::string> FindPathWarnings(Command* command, const Arguments& arguments) {
  std::vector<std::string> warnings;
  for (Command* level = command; level != nullptr; level = level->parent()) {
    for (const Command::Flag& flag : level->flags()) {
      if (flag.is_set) AddFlagWarnings(flag, &warnings);
    }
  }
  const auto is_in_usage = [&](std::string_view word) {
    return absl::StrContains(command->usage(), std::string(word));
  };
  if (std::ranges::none_of(kPathArgumentWords, is_in_usage)) return warnings;
  for (const std::string& argument : arguments) {
    if (const auto warning = JudgeTypedPath(argument, /*is_path=*/true)) warnings.push_back(*warning);
  }
  return warnings;
}

}  // namespace

int CheckTypedPaths(Command* command, const Arguments& arguments) {
  for (const std::string& text : FindPathWarnings(command, arguments)) {
    if (!RunsAsEtcdTool()) return Fail(kBadArguments, text);
    std::fprintf(stderr, "Warning: %s.\n", EscapeControls(text).c_str());
  }
  return kOk;
}

}  // namespace keyway::ctl
