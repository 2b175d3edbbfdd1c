// SPDX-License-Identifier: Apache-2.0
#include "cluster/checked_change.h"

#include <unistd.h>

#include <cstdio>

#include "cli/password.h"
#include "output/quoting.h"

namespace keyway::ctl {
namespace {

// A background job would be stopped if it read from the terminal.
bool CanAskOperator() {
  if (::isatty(STDIN_FILENO) == 0 || ::isatty(STDERR_FILENO) == 0) return false;
  const pid_t foreground = ::tcgetpgrp(STDIN_FILENO);
  return foreground <= 0 || foreground == ::getpgrp();
}

}  // namespace

Command* AddYesFlag(Command* command, bool* is_confirmed) {
  return command->Add("yes", is_confirmed, "Do not ask for confirmation after a warning.");
}

bool ConfirmWarning(const std::string& warning, bool is_confirmed, WithoutTerminal without_terminal) {
  std::fprintf(stderr, "Warning: %s\n", QuoteForTerminal(warning).c_str());
  if (is_confirmed) return true;
  if (!CanAskOperator()) return without_terminal == WithoutTerminal::kProceed;
  std::fputs("Make this change anyway? [y/N] ", stderr);
  std::string answer;
  return ReadInputLine(&answer) && (answer == "y" || answer == "Y" || answer == "yes");
}

int RemoveRule(Client* client, const std::function<int()>& remove,
               const std::function<int(bool* exists)>& read_exists, bool* has_changed) {
  *has_changed = true;
  if (const int code = remove(); code == kOk || client->status().code != KW_NOT_FOUND) return code;
  if (const int code = read_exists(has_changed); code != kOk) return code;
  return *has_changed ? remove() : kOk;
}

}  // namespace keyway::ctl
