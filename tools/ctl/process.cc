// SPDX-License-Identifier: Apache-2.0
#include "process.h"

#include <spawn.h>
#include <unistd.h>

#include <algorithm>
#include <cstring>

namespace keyway::ctl {

std::string Spawn(const std::vector<std::string>& words, const sigset_t* maybe_mask, pid_t* child,
                  const std::vector<std::string>& variables) {
  std::vector<char*> argv;
  for (const std::string& word : words) argv.push_back(const_cast<char*>(word.c_str()));
  argv.push_back(nullptr);
  std::vector<char*> environment;
  for (const std::string& variable : variables) environment.push_back(const_cast<char*>(variable.c_str()));
  for (char** inherited = environ; *inherited != nullptr; ++inherited) {
    const std::string_view name(*inherited, std::strcspn(*inherited, "="));
    const auto replaces = [&](const std::string& variable) {
      return variable.substr(0, variable.find('=')) == name;
    };
    if (std::ranges::none_of(variables, replaces)) environment.push_back(*inherited);
  }
  environment.push_back(nullptr);
  posix_spawnattr_t attributes;
  posix_spawnattr_init(&attributes);
  sigset_t usual;  // This tool ignores it.
  sigemptyset(&usual);
  sigaddset(&usual, SIGPIPE);
  posix_spawnattr_setsigdefault(&attributes, &usual);
  if (maybe_mask != nullptr) posix_spawnattr_setsigmask(&attributes, maybe_mask);
  posix_spawnattr_setflags(&attributes,
                           POSIX_SPAWN_SETSIGDEF | (maybe_mask == nullptr ? 0 : POSIX_SPAWN_SETSIGMASK));
  const int error = posix_spawnp(child, argv[0], nullptr, &attributes, argv.data(), environment.data());
  posix_spawnattr_destroy(&attributes);
  return error == 0 ? "" : "exec: \"" + words[0] + "\": " + std::strerror(error);
}

}  // namespace keyway::ctl
