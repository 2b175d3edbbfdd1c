// SPDX-License-Identifier: Apache-2.0
//
// A running member checks that it could start again by running the first steps of a start in a new process: `keywayd
// --check-config`, or keyway-etcd with the member's flags. These definitions are the contract between those programs.
//
// The request travels in the environment, so a program of another release ignores it and makes an ordinary check. A check
// prints its faults on standard error, and the options that it has read on standard output (host/live/edited_options.h).
#pragma once

#include <cstdlib>
#include <iomanip>
#include <optional>
#include <sstream>
#include <string>
#include <vector>

namespace keyway {

// Marks the process as a restart check. Its value is a RestartCheckRequest.
inline constexpr char kRestartCheckVariable[] = "KEYWAY_INTERNAL_RESTART_CHECK";
// keyway-etcd passes its arguments, and the files that only it reads, to keywayd in these variables.
inline constexpr char kLauncherArgumentsVariable[] = "KEYWAY_LAUNCHER_ARGUMENTS";
inline constexpr char kLauncherInputsVariable[] = "KEYWAY_LAUNCHER_INPUTS";
// The exit code of a restart check that cannot get the master key of the data. Other faults have the codes of a start.
inline constexpr int kRestartCheckKeyLostCode = 6;

// Joins any texts into the value of one variable.
inline std::string JoinQuotedWords(const std::vector<std::string>& words) {
  std::ostringstream text;
  for (const std::string& word : words) text << std::quoted(word) << ' ';
  return text.str();
}

// Returns the texts of JoinQuotedWords() in this variable, or nothing if it is not set.
inline std::optional<std::vector<std::string>> ReadQuotedWords(const char* variable) {
  const char* const value = std::getenv(variable);
  if (value == nullptr) return std::nullopt;
  std::istringstream text(value);
  std::vector<std::string> words;
  for (std::string word; text >> std::quoted(word);) words.push_back(word);
  return words;
}

// Returns whether the path names one of this process's descriptors, which means something else to another process.
inline bool IsDescriptorPath(const std::string& path) {
  return path.starts_with("/dev/fd/") || path.starts_with("/proc/") || path == "/dev/stdin";
}

}  // namespace keyway
