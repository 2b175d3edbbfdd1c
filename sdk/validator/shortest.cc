// SPDX-License-Identifier: Apache-2.0
#include "shortest.h"

#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstring>

namespace keyway::validator {

std::string InAChild(const std::function<std::string()>& run, unsigned limit_s) {
  int ends[2];
  if (::pipe(ends) != 0) return std::strerror(errno);
  const pid_t child = ForkBeforeLoading();
  if (child == 0) {
    ::close(ends[0]);
    ::alarm(limit_s);
    const std::string text = run();
    for (size_t at = 0; at < text.size();) {
      const ssize_t written = ::write(ends[1], text.data() + at, text.size() - at);
      if (written <= 0) break;
      at += static_cast<size_t>(written);
    }
    ::_exit(0);
  }
  ::close(ends[1]);
  std::string text;
  char bytes[4096];
  for (ssize_t got; (got = ::read(ends[0], bytes, sizeof bytes)) > 0;)
    text.append(bytes, static_cast<size_t>(got));
  ::close(ends[0]);
  int status = 0;
  ::waitpid(child, &status, 0);
  if (!text.empty() || status == 0) return text;
  if (!WIFSIGNALED(status))
    return "the plugin exited the process with status " + std::to_string(WEXITSTATUS(status));
  if (WTERMSIG(status) == SIGALRM) return "";
  return std::string("the plugin crashed: ") + ::strsignal(WTERMSIG(status));
}

}  // namespace keyway::validator
