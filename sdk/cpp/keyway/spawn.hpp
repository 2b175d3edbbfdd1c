// SPDX-License-Identifier: Apache-2.0
//
// Starts another program without a shell. It is for hosts and tools: a plugin must not start processes.
#pragma once

#include <fcntl.h>
#include <signal.h>
#include <spawn.h>
#include <unistd.h>

#include <algorithm>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace keyway {

// By default, the child inherits everything.
struct SpawnOptions {
  static constexpr int kInherited = -1, kNullDevice = -2;

  std::string program;                 // The file to run, if it is not the first word.
  std::vector<std::string> variables;  // Each NAME=VALUE replaces the inherited variable of that name.
  bool inherits_environment = true;
  // The child's standard streams: a descriptor, or one of the constants above.
  int input = kInherited, output = kInherited, errors = kInherited;
  bool leads_process_group = false;         // kill(-child) then also reaches its children.
  std::optional<sigset_t> blocked_signals;  // Replaces the inherited signal mask.
  std::optional<sigset_t> default_signals;  // The child does not inherit SIG_IGN for these.
};

inline sigset_t MakeEmptySignalSet() {
  sigset_t signals;
  sigemptyset(&signals);
  return signals;
}

// Returns the null-terminated list that exec() takes. It points into `words`.
inline std::vector<char*> MakeArgumentList(const std::vector<std::string>& words) {
  std::vector<char*> list;
  list.reserve(words.size() + 1);
  for (const std::string& word : words) list.push_back(const_cast<char*>(word.c_str()));
  list.push_back(nullptr);
  return list;
}

// Returns 0 or an errno value. A program name without a slash is searched in PATH. The caller must wait for `child`.
// The function changes nothing in this process, so it is safe while other threads run.
inline int SpawnProcess(const std::vector<std::string>& words, const SpawnOptions& options, pid_t* child) {
  const std::string& program = options.program.empty() ? words.at(0) : options.program;
  std::vector<std::string> environment = options.variables;
  for (char** inherited = ::environ; options.inherits_environment && *inherited != nullptr; ++inherited) {
    const auto name_of = [](std::string_view variable) { return variable.substr(0, variable.find('=')); };
    const auto replaces = [&](const std::string& variable) {
      return name_of(variable) == name_of(*inherited);
    };
    if (std::ranges::none_of(options.variables, replaces)) environment.emplace_back(*inherited);
  }
  const std::vector<char*> argument_list = MakeArgumentList(words),
                           variable_list = MakeArgumentList(environment);

  int code = 0;
  posix_spawn_file_actions_t actions;
  posix_spawn_file_actions_init(&actions);
  const auto redirect = [&](int source, int stream) {
    if (code != 0 || source == SpawnOptions::kInherited) return;
    code = source == SpawnOptions::kNullDevice
               ? posix_spawn_file_actions_addopen(&actions, stream, "/dev/null",
                                                  stream == STDIN_FILENO ? O_RDONLY : O_WRONLY, 0)
               : posix_spawn_file_actions_adddup2(&actions, source, stream);
  };
  // If this process has closed its standard input, another source may have that descriptor.
  redirect(options.output, STDOUT_FILENO);
  redirect(options.errors, STDERR_FILENO);
  redirect(options.input, STDIN_FILENO);

  posix_spawnattr_t attributes;
  posix_spawnattr_init(&attributes);
  if (options.blocked_signals) posix_spawnattr_setsigmask(&attributes, &*options.blocked_signals);
  if (options.default_signals) posix_spawnattr_setsigdefault(&attributes, &*options.default_signals);
  const int flags = (options.leads_process_group ? POSIX_SPAWN_SETPGROUP : 0) |
                    (options.blocked_signals ? POSIX_SPAWN_SETSIGMASK : 0) |
                    (options.default_signals ? POSIX_SPAWN_SETSIGDEF : 0);
  posix_spawnattr_setflags(&attributes, static_cast<short>(flags));
  if (code == 0) {
    code = ::posix_spawnp(child, program.c_str(), &actions, &attributes, argument_list.data(),
                          variable_list.data());
  }
  posix_spawnattr_destroy(&attributes);
  posix_spawn_file_actions_destroy(&actions);
  return code;
}

}  // namespace keyway
