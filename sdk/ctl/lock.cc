// SPDX-License-Identifier: Apache-2.0
//
// lock, elect. Both hold a lease: whoever ends without a word loses what he has when it runs out.
#include <poll.h>
#include <signal.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <cstring>
#include <initializer_list>

#include "client.h"
#include "commands.h"
#include "kv.h"
#include "lease_keeper.h"
#include "process.h"
#include "show.h"

namespace keyway::ctl {
namespace {

constexpr int64_t kSessionSeconds = 60;

// Signals as something to wait for: `descriptor`, or a new one for -1.
int OpenSignals(int descriptor, std::initializer_list<int> signals, sigset_t* maybe_before) {
  sigset_t set;
  sigemptyset(&set);
  for (const int number : signals) sigaddset(&set, number);
  sigprocmask(SIG_BLOCK, &set, maybe_before);
  return signalfd(descriptor, &set, SFD_CLOEXEC | SFD_NONBLOCK);
}

// A lease and what is held with it, which go together.
class Session {
 public:
  explicit Session(const Context& context)
      : client_(context), signals_(OpenSignals(-1, {SIGINT, SIGTERM}, &signals_before_)) {}
  ~Session() { close(signals_); }
  Session(const Session&) = delete;
  Session& operator=(const Session&) = delete;

  int Begin(int64_t ttl_s) {
    etcdserverpb::LeaseGrantRequest request;
    request.set_ttl(ttl_s > 0 ? ttl_s : kSessionSeconds);
    etcdserverpb::LeaseGrantResponse response;
    const int code = client_.Call(kLeaseGrant, request, &response);
    if (code != kOk) return client_.Report(code);
    lease_ = response.id();
    keeper_ = std::make_unique<LeaseKeeper>(&client_, lease_, response.ttl());
    return kOk;
  }

  // Calls until there is an answer, which may take its time. kInterrupted: by a signal.
  template <typename Request, typename Response>
  int Ask(const Method<Request, Response>& method, const Request& request, Response* response) {
    while (true) {
      if (const int code = client_.Connect(); code != kOk) return client_.Report(code);
      const auto rpc = client_.Start(method);
      rpc->Send(request, true);
      while (true) {
        client_.WakeAt(signals_);
        const bool has_answer = rpc->Receive(response, keeper_->next());
        client_.WakeAt(-1);
        if (has_answer) return kOk;
        if (TakeSignal()) return kInterrupted;
        if (rpc->has_ended()) break;
        if (const int code = KeepAlive(); code != kOk) return code;
      }
      const int code = client_.Keep(rpc->status());
      if (code != kBadConnection) return client_.Report(code);
      if (const int kept = KeepAlive(); kept != kOk) return kept;  // Somebody else may answer.
    }
  }

  // Waits for a signal. kOk, or the exit code of a reported error.
  int WaitForSignal() {
    while (true) {
      pollfd polled = {signals_, POLLIN, 0};
      const auto left =
          std::chrono::ceil<std::chrono::milliseconds>(keeper_->next() - std::chrono::steady_clock::now());
      if (poll(&polled, 1, static_cast<int>(std::max<int64_t>(left.count(), 0))) > 0 && TakeSignal())
        return kOk;
      if (std::chrono::steady_clock::now() < keeper_->next()) continue;
      if (const int code = KeepAlive(); code != kOk) return code;
    }
  }

  // From now on the end of a child is a signal, too. (Not all kernels and containers let one open a pidfd.)
  void HearOfChildren() {
    signal(SIGCHLD, SIG_DFL);  // If it was ignored, nobody would hear how a child ends.
    OpenSignals(signals_, {SIGINT, SIGTERM, SIGCHLD}, nullptr);
  }

  // Gives back the lease, and with it all that was held. `code`, or what went wrong now.
  int End(int code) {
    etcdserverpb::LeaseRevokeRequest request;
    request.set_id(lease_);
    etcdserverpb::LeaseRevokeResponse response;
    const int ended = client_.Call(kLeaseRevoke, request, &response);
    return ended == kOk || code != kOk ? code : client_.Report(ended);
  }

  // Shows the pair of `key`.
  int ShowKey(const std::string& key) {
    etcdserverpb::RangeRequest request;
    request.set_key(key);
    etcdserverpb::RangeResponse response;
    const int code = client_.Call(kRange, request, &response);
    if (code != kOk) return client_.Report(code);
    if (response.kvs().empty()) return Fail(kError, "lock lost on init");
    const Context& context = client_.context();
    const int shown = Show(context, response, [&] { PrintSimple(response, GetFlags(), context.flags.hex); });
    std::fflush(stdout);
    return shown;
  }

  int64_t lease() const { return lease_; }
  const sigset_t& signals_before() const { return signals_before_; }

 private:
  int KeepAlive() {
    etcdserverpb::LeaseKeepAliveResponse response;
    if (keeper_->KeepAlive(&response) == kOk && response.ttl() > 0) return kOk;
    return Fail(kError, "session expired");
  }
  bool TakeSignal() {
    signalfd_siginfo info;
    return read(signals_, &info, sizeof info) == sizeof info;
  }

  Client client_;
  sigset_t signals_before_;
  const int signals_;
  int64_t lease_ = 0;
  std::unique_ptr<LeaseKeeper> keeper_;
};

// Runs a command while the lock is held; its exit code.
int RunLocked(Session* session, const Arguments& words, const v3lockpb::LockResponse& lock) {
  setenv("ETCD_LOCK_KEY", lock.key().c_str(), 1);
  setenv("ETCD_LOCK_REV", std::to_string(lock.header().revision()).c_str(), 1);
  session->HearOfChildren();
  pid_t child = 0;
  const std::string error = Spawn(words, &session->signals_before(), &child);
  if (!error.empty()) return Fail(kError, error);
  int code = kOk;
  siginfo_t info = {};
  // A terminal's interrupt has reached the command, too: the lock is held until it is done with it.
  while (code == kOk && info.si_pid == 0) {
    code = session->WaitForSignal();
    waitid(P_PID, static_cast<id_t>(child), &info, WEXITED | (code == kOk ? WNOHANG : 0));
  }
  if (code != kOk || info.si_status == 0) return code;
  if (info.si_code != CLD_EXITED) return Fail(255, std::string("signal: ") + strsignal(info.si_status));
  return Fail(info.si_status, "exit status " + std::to_string(info.si_status));
}

int RunLock(const Context& context, int64_t ttl_s, const Arguments& arguments) {
  if (arguments.empty()) {
    return Fail(kBadArguments, "lock takes a lock name argument and an optional command to execute");
  }
  Session session(context);
  if (const int code = session.Begin(ttl_s); code != kOk) return code;
  v3lockpb::LockRequest request;
  request.set_name(arguments[0]);
  request.set_lease(session.lease());
  v3lockpb::LockResponse response;
  int code = session.Ask(kLock, request, &response);
  if (code == kInterrupted) return session.End(Fail(kError, "context canceled"));
  if (code != kOk) return session.End(code);
  if (arguments.size() > 1) {
    return session.End(RunLocked(&session, {arguments.begin() + 1, arguments.end()}, response));
  }
  code = session.ShowKey(response.key());
  if (code == kOk) code = session.WaitForSignal();
  return session.End(code);
}

// Shows each leader, until interrupted.
int Observe(const Context& context, const std::string& name) {
  Client client(context);
  if (const int code = client.Connect(); code != kOk) return client.Report(code);
  v3electionpb::LeaderRequest request;
  request.set_name(name);
  v3electionpb::LeaderResponse response;
  const auto rpc = client.Start(kObserve);
  rpc->Send(request, true);
  while (rpc->Receive(&response)) {
    etcdserverpb::RangeResponse shown;
    *shown.mutable_header() = response.header();
    *shown.add_kvs() = response.kv();
    shown.set_count(1);
    const int code = Show(context, shown, [&] { PrintSimple(shown, GetFlags(), context.flags.hex); });
    std::fflush(stdout);
    if (code != kOk) return code;
  }
  client.Keep(rpc->status());
  return Fail(kError, "elect: observer lost (" + client.ErrorWithSilentMembers() + ")");
}

int RunElect(const Context& context, bool is_listening, const Arguments& arguments) {
  if (arguments.size() != 1 && arguments.size() != 2) {
    return Fail(kBadArguments, "elect takes one election name argument and an optional proposal argument");
  }
  if (arguments.size() == 1 && !is_listening) {
    return Fail(kBadArguments, "no proposal argument but -l not set");
  }
  if (arguments.size() == 2 && is_listening) return Fail(kBadArguments, "proposal given but -l is set");
  if (is_listening) return Observe(context, arguments[0]);
  Session session(context);
  if (const int code = session.Begin(kSessionSeconds); code != kOk) return code;
  v3electionpb::CampaignRequest request;
  request.set_name(arguments[0]);
  request.set_value(arguments[1]);
  request.set_lease(session.lease());
  v3electionpb::CampaignResponse response;
  int code = session.Ask(kCampaign, request, &response);
  if (code == kInterrupted) return session.End(Fail(kError, "context canceled"));
  if (code == kOk) code = session.ShowKey(response.leader().key());
  if (code == kOk) code = session.WaitForSignal();
  return session.End(code);
}

}  // namespace

void AddLockCommands(Command* root, const Context* context) {
  auto ttl_s = std::make_shared<int64_t>(10);
  Command* const lock = root->Add("lock <lockname> [command arguments...]",
                                  "Acquire a lock, and hold it until interrupted or while a command runs",
                                  [=](const Arguments& words) { return RunLock(*context, *ttl_s, words); });
  lock->Add("ttl", ttl_s.get(), "Seconds until the lock is released if keywayctl dies. 0 means 60.");
  lock->Explain("The command runs with ETCD_LOCK_KEY and ETCD_LOCK_REV in its environment.");
  auto is_listening = std::make_shared<bool>(false);
  root->Add("elect <election-name> [proposal]", "Campaign in an election, or observe its leader",
            [=](const Arguments& words) { return RunElect(*context, *is_listening, words); })
      ->Add("listen,l", is_listening.get(), "Print each new leader instead of campaigning.");
}

}  // namespace keyway::ctl
