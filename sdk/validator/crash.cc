// SPDX-License-Identifier: Apache-2.0
#include "crash.h"

#include <gtest/gtest.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstring>
#include <filesystem>
#include <new>

#include "host.h"
#include "subject.h"

namespace keyway::validator {
namespace {

uint64_t RunUntilPowerCut(const std::string& directory, uint64_t from, uint64_t until, std::mt19937_64* random,
                          const std::function<std::string(const std::function<void(uint64_t)>&)>& work) {
  SimulatedDisk disk(directory);
  SteppedProcess process(directory, &disk, /*reports_all=*/false, [&](WorkProgress* progress) {
    progress->durable = from;
    return work([&](uint64_t number) {
      progress->phase = WorkProgress::kSynced;
      progress->durable = number;
      ReportProgress();
    });
  });
  bool has_seen_sync = false;
  for (uint64_t events_left = 1 + (*random)() % 3; events_left != 0;) {
    const IoEvent* const event = process.RunToNextEvent();
    if (event == nullptr) return 0;
    has_seen_sync |= event->kind <= IoEvent::kSyncAll;
    if (process.progress().durable >= until) --events_left;
  }
  if (!has_seen_sync) EndWithoutDurabilityCheck();
  const DiskImage image = disk.MakeImage((*random)() % 2 == 0 ? Loss::kAllUnsynced : Loss::kUnsyncedData, random);
  process.Kill();
  WriteImage(image, directory);
  return process.progress().durable;
}

}  // namespace

SteppedProcess::SteppedProcess(const std::string& directory, SimulatedDisk* disk, bool reports_all,
                               const std::function<std::string(WorkProgress*)>& work)
    : disk_(*disk),
      shared_(new (::mmap(nullptr, sizeof(Shared), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0)) Shared),
      child_(ForkBeforeLoading()) {
  if (child_ != 0) {
    disk_.BeginStart();
    rlimit files = {};  // The simulated disk keeps every file open.
    ::getrlimit(RLIMIT_NOFILE, &files);
    files.rlim_cur = files.rlim_max;
    ::setrlimit(RLIMIT_NOFILE, &files);
    return;
  }
  ::prctl(PR_SET_PDEATHSIG, SIGKILL);
  InstallIoHook(directory, [this](const IoEvent& event) { return StopAt(event); }, reports_all);
  const std::string fault = work(&shared_->progress);
  if (!fault.empty()) ADD_FAILURE() << fault;
  ::_exit(fault.empty() ? 0 : 1);
}

int SteppedProcess::StopAt(const IoEvent& event) {
  const bool is_starting = progress().phase == WorkProgress::kStarting;
  // Linux drops the pages of a failed fsync, so a second fsync succeeds without effect, unless they are written again.
  if (event.kind == IoEvent::kProgress || is_starting) failed_syncs_.clear();
  if (event.kind == IoEvent::kWrite) failed_syncs_.erase(event.path);
  if (event.kind <= IoEvent::kSyncAll && failed_syncs_.contains(event.path)) return 0;
  uint64_t count = 0;
  if (event.kind == IoEvent::kRead || event.kind == IoEvent::kWrite) {
    if (is_starting || progress().durable == 0) return 0;
    count = ++call_counts_[RemoveDigits(event.path) + std::to_string(event.kind) + std::to_string(played_thread)];
    if (count != 2 && count != 30 && (count != 1 || event.kind == IoEvent::kRead)) return 0;
  }
  shared_->event = event;
  shared_->thread = played_thread;
  shared_->ordinal = count;
  shared_->error = 0;
  ::raise(SIGSTOP);
  const bool is_failed_sync = shared_->error != 0 && event.kind <= IoEvent::kSyncAll;
  if (is_failed_sync && !std::filesystem::is_directory(event.path)) failed_syncs_.insert(event.path);
  return shared_->error;
}

void SteppedProcess::InjectError(int number) {
  shared_->error = number;
  shared_->progress.has_injected_error = true;
}

SteppedProcess::~SteppedProcess() {
  Kill();
  ::munmap(shared_, sizeof(Shared));
}

const IoEvent* SteppedProcess::RunToNextEvent() {
  if (child_ <= 0) return nullptr;
  const bool was_starting = is_starting_;
  if (is_stopped_) {
    if (shared_->error == 0) disk_.Apply(shared_->event);
    ::kill(child_, SIGCONT);
  }
  int status = 0;
  ::waitpid(child_, &status, WUNTRACED);
  while (WIFSTOPPED(status) && shared_->event.kind == IoEvent::kGrown) {
    disk_.Apply(shared_->event);
    ::kill(child_, SIGCONT);
    ::waitpid(child_, &status, WUNTRACED);
  }
  is_stopped_ = WIFSTOPPED(status);
  if (!is_stopped_) {
    child_ = 0;
    if (WIFSIGNALED(status)) ADD_FAILURE() << "the plugin crashed: " << ::strsignal(WTERMSIG(status));
    if (WIFEXITED(status) && WEXITSTATUS(status) != 0) ADD_FAILURE() << "the process exited with " << WEXITSTATUS(status);
    return nullptr;
  }
  is_starting_ = progress().phase == WorkProgress::kStarting;
  if (is_starting_ != was_starting) is_starting_ ? disk_.BeginStart() : disk_.FinishStart();
  return &shared_->event;
}

void SteppedProcess::Kill() {
  if (child_ <= 0) return;
  ::kill(child_, SIGKILL);
  ::waitpid(child_, nullptr, 0);
  child_ = 0;
}

uint64_t RunUntilCrash(End end, const std::string& directory, uint64_t from, uint64_t more,
                       std::mt19937_64* random,
                       const std::function<std::string(const std::function<void(uint64_t)>&)>& work) {
  const uint64_t until = from + 1 + (*random)() % more;
  if (end == End::kPowerCut) return RunUntilPowerCut(directory, from, until, random, work);
  int ends[2];
  if (::pipe(ends) != 0) return 0;
  const pid_t child = ForkBeforeLoading();
  if (child == 0) {
    ::close(ends[0]);
    const std::string fault = work([&](uint64_t number) {
      if (::write(ends[1], &number, sizeof number) != sizeof number) ::_exit(1);
    });
    ADD_FAILURE() << fault;  // It is told at once.
    ::_exit(1);
  }
  ::close(ends[1]);
  uint64_t durable = from;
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
  return durable;
}

}  // namespace keyway::validator
