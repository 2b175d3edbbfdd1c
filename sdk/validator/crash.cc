// SPDX-License-Identifier: Apache-2.0
#include "crash.h"

#include <gtest/gtest.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include "power_cut.h"

namespace keyway::validator {

uint64_t RunUntilCrash(End end, const std::string& directory, uint64_t from, uint64_t more,
                       std::mt19937_64* random,
                       const std::function<std::string(const std::function<void(uint64_t)>&)>& work) {
  const std::string copy = directory + ".synced";
  int ends[2];
  if (::pipe(ends) != 0) return 0;
  const pid_t child = ::fork();
  if (child == 0) {
    ::close(ends[0]);
    if (end == End::kPowerCut) CopyWhatIsSynced(directory, copy);
    const std::string fault = work([&](uint64_t number) {
      if (::write(ends[1], &number, sizeof number) != sizeof number) ::_exit(1);
    });
    ADD_FAILURE() << fault;  // It is told at once.
    ::_exit(1);
  }
  ::close(ends[1]);
  uint64_t durable = from;
  const uint64_t until = from + 1 + (*random)() % more;
  while (durable < until && ::read(ends[0], &durable, sizeof durable) == sizeof durable) {
  }
  ::kill(child, SIGKILL);  // It works on what comes next.
  int status = 0;
  ::waitpid(child, &status, 0);
  while (::read(ends[0], &durable, sizeof durable) == sizeof durable) {
  }
  ::close(ends[0]);
  if (!WIFSIGNALED(status) || WTERMSIG(status) != SIGKILL) {
    ADD_FAILURE() << "the process exited before the test could kill it";
    return 0;
  }
  if (end == End::kPowerCut) CutPower(directory, copy);
  return durable;
}

}  // namespace keyway::validator
