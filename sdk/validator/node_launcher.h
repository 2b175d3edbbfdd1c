// SPDX-License-Identifier: Apache-2.0
//
// Runs the temporary nodes of the validator and of keywayctl.
#pragma once

#include <signal.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstdlib>
#include <string>
#include <utility>

#include "keyway/admission.h"
#include "keyway/authenticator.h"
#include "keyway/http.h"
#include "keyway/kv_store.h"
#include "keyway/log_store.h"
#include "keyway/observer.h"
#include "keyway/recorder.h"
#include "keyway/transport.h"

namespace keyway {

// Starts a keywayd that dies with this process, and writes its log to the descriptor `log`. Returns the result of fork().
inline pid_t LaunchNode(const std::string& program, const std::string& config, int log,
                        const char* maybe_notify_socket = nullptr) {
  if (const pid_t child = ::fork(); child != 0) return child;
  ::prctl(PR_SET_PDEATHSIG, SIGKILL);
  ::signal(SIGPIPE, SIG_DFL);
  ::setpgid(0, 0);  // The terminal's interrupt is for the parent, which stops its nodes.
  // These variables describe a real node, and would override the configuration.
  for (const char* const name : {"KEYWAY_NODE_NAME", "KEYWAY_ADVERTISE_CLIENT_URLS", "KEYWAY_CLUSTER_TOKEN",
                                 "KEYWAY_CLUSTER_STATE", "NOTIFY_SOCKET"}) {
    ::unsetenv(name);
  }
  ::setenv("KEYWAY_TEMPORARY_DATA", "true", 1);  // The directory for temporary files may be in memory.
  if (maybe_notify_socket != nullptr) ::setenv("NOTIFY_SOCKET", maybe_notify_socket, 1);
  ::dup2(log, STDOUT_FILENO);
  ::dup2(log, STDERR_FILENO);
  ::execl(program.c_str(), "keywayd", "--config", config.c_str(), nullptr);
  ::_exit(127);
}

// Signals a child, waits for it, and sets `*child` to 0. Returns its wait status, or -1 if there is no child.
inline int StopChild(pid_t* child, int signal_number) {
  int status = -1;
  if (*child <= 0) return status;
  ::kill(*child, signal_number);
  ::waitpid(*child, &status, 0);
  *child = 0;
  return status;
}

// The section of keyway.toml for each interface. If a plugin provides several, the first row counts.
inline constexpr std::pair<const char*, const char*> kPluginSections[] = {
    {KW_KV_STORE, "[storage]"},
    {KW_LOG_STORE, "[log]"},
    {KW_TRANSPORT, "[transport]"},
    {KW_AUTHENTICATOR, "[[auth]]"},
    {KW_API, "[[api]]"},
    {KW_OBSERVER, "[[metrics]]"},
    {KW_REQUEST_OBSERVER, "[[observer]]"},
    {KW_HTTP_HANDLER, "[[http]]"},
    {KW_RECORDER, "[[metrics]]"},
    {KW_ADMISSION, "[[admission]]"},
    {KW_BACKUP, "[backup]"}};

// Returns null if no section loads the interface.
inline const char* SectionOf(const std::string& provided) {
  for (const auto& [interface_id, section] : kPluginSections) {
    if (provided == interface_id) return section;
  }
  return nullptr;
}

}  // namespace keyway
