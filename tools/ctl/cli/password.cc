// SPDX-License-Identifier: Apache-2.0
#include "cli/password.h"

#include <termios.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <cstdio>
#include <map>
#include <mutex>

#include "cli/flag_values.h"
#include "keyway/process.hpp"
#include "keyway/text_file.hpp"

namespace keyway::ctl {
namespace {

// Not on stdout, which may be a backup.
void Say(const std::string& text) {
  std::FILE* const terminal = std::fopen("/dev/tty", "we");
  std::fputs(text.c_str(), terminal == nullptr ? stderr : terminal);
  if (terminal != nullptr) std::fclose(terminal);
}

std::mutex typed_mutex;                    // Several members are asked at once.
std::map<std::string, std::string> typed;  // By their prompts.

termios shown;  // How the terminal is when it shows what is typed.

// Ctrl-C at the prompt: the shell behind it would go on without an echo.
void OnStop(int signal) {
  tcsetattr(STDIN_FILENO, TCSANOW, &shown);
  EndBySignal(signal);
}

}  // namespace

bool ReadInputLine(std::string* out) {
  out->clear();
  while (true) {
    char c = 0;
    const ssize_t count = read(STDIN_FILENO, &c, 1);
    if (count < 0 && errno == EINTR) continue;
    if (count <= 0) return !out->empty();
    if (c == '\n') return true;
    out->push_back(c);
  }
}

std::string AskPassword(const std::string& prompt, std::string* out) {
  if (tcgetattr(STDIN_FILENO, &shown) != 0) {
    std::string line;
    if (!ReadInputLine(&line)) return "standard input is not a terminal and has no line left";
    if (!FindWideEncoding(line).empty()) return NormalizeText(&line);
    *out = TrimSpace(line);
    return "";
  }
  constexpr int kStops[] = {SIGINT, SIGTERM, SIGHUP, SIGQUIT};
  std::map<int, void (*)(int)> before;
  for (const int signal : kStops) {
    before[signal] = std::signal(signal, &OnStop);
    if (before[signal] == SIG_IGN) std::signal(signal, SIG_IGN);  // nohup's wish.
  }
  termios silent = shown;
  silent.c_lflag &= ~static_cast<tcflag_t>(ECHO);
  tcsetattr(STDIN_FILENO, TCSAFLUSH, &silent);  // First: it forgets what has been typed.
  Say(prompt);
  ReadInputLine(out);
  tcsetattr(STDIN_FILENO, TCSAFLUSH, &shown);
  for (const auto& [signal, handler] : before) std::signal(signal, handler);
  Say("\n");
  return "";
}

void SplitUser(Flags* flags) {
  const size_t colon = flags->user.find(':');
  if (!flags->password.empty() || colon == std::string::npos) return;
  flags->password = flags->user.substr(colon + 1);
  flags->user = flags->user.substr(0, colon);
  flags->password_prompt.clear();  // Also an empty one was said.
}

bool IsPasswordToBeAsked(const Flags& flags) {
  const std::lock_guard lock(typed_mutex);
  return flags.password.empty() && !flags.password_prompt.empty() && !typed.contains(flags.password_prompt);
}

std::string PasswordOf(const Flags& flags, std::string* out) {
  *out = flags.password;
  if (!out->empty() || flags.password_prompt.empty()) return "";
  const std::lock_guard lock(typed_mutex);
  if (!typed.contains(flags.password_prompt)) {
    const std::string error = AskPassword(flags.password_prompt, out);
    if (!error.empty()) return "cannot read the password of user " + flags.user + ": " + error;
    typed[flags.password_prompt] = *out;
  }
  *out = typed[flags.password_prompt];
  return "";
}

}  // namespace keyway::ctl
