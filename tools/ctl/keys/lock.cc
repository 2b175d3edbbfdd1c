// SPDX-License-Identifier: Apache-2.0
//
// lock, elect. Each candidate puts a key NAME/LEASE, and the key that was created first wins. The commands run this
// recipe themselves, as etcdctl does: the Lock and Campaign RPCs give up the place in the queue when a member stops.
#include <sys/wait.h>

#include <algorithm>
#include <cstdio>
#include <cstring>
#include <map>

#include "commands.h"
#include "cli/etcd_names.h"
#include "keys/kv.h"
#include "cli/process.h"
#include "client/session.h"
#include "output/show.h"
#include "client/watcher.h"

namespace keyway::ctl {
namespace {

constexpr int64_t kSessionSeconds = 60;

etcdserverpb::RangeRequest RangeOfCandidates(const std::string& name) {
  etcdserverpb::RangeRequest range;
  range.set_key(name + "/");
  range.set_range_end(PrefixEnd(range.key()));
  return range;
}

int ShowCandidate(const Context& context, const etcdserverpb::RangeResponse& response) {
  const int code = Show(context, response, [&] { PrintSimple(response, GetFlags(), context.flags.hex); });
  std::fflush(stdout);
  return code;
}

// Returns the next response of a watch as Watcher::Next() does. Only a compaction may cancel the watch.
int NextChange(Client* client, Watcher* watcher, etcdserverpb::WatchResponse* response) {
  const int code = watcher->Next(response);
  if (code != kOk || !response->canceled() || response->compact_revision() != 0) return code;
  return client->Keep({RpcStatus::kAborted, response->cancel_reason()});
}

// One place in the queue of a lock or an election. Every step can be repeated, so it outlives restarts of the members.
class Candidate {
 public:
  // `expiry_text` is the error for a lost lease.
  Candidate(Session* session, const std::string& name, std::string expiry_text)
      : session_(*session),
        client_(session->client()),
        name_(name),
        key_(name + "/" + HexId(static_cast<uint64_t>(session->lease()))),
        expiry_text_(std::move(expiry_text)) {}

  // Waits until this candidate is the first. `own` gets its key. Returns kOk, or the exit code of a reported error.
  int Win(const std::string& value, etcdserverpb::RangeResponse* own) {
    int64_t revision = 0;
    int code = Enqueue(value, &revision);
    if (code == kOk) code = WaitForPredecessors(revision);
    etcdserverpb::RangeRequest request;
    request.set_key(key_);
    if (code == kOk) code = Call(kRange, request, own);
    if (session_.is_expired() || (code == kOk && own->kvs().empty())) return ReportExpiry();
    if (code == kInterrupted) return Fail(kError, "context canceled");
    return code == kOk ? code : client_.Report(code);
  }

  // Shows the key, and keeps it until a signal arrives.
  int Hold(const etcdserverpb::RangeResponse& own) const {
    if (const int code = ShowCandidate(client_.context(), own); code != kOk) return code;
    session_.interrupts().Wait();
    return session_.is_expired() ? ReportExpiry() : kOk;
  }

  // Keeps the key while a command runs. Returns the command's exit code.
  int HoldWhile(const Arguments& words, const etcdserverpb::RangeResponse& own) const {
    const Interrupts& interrupts = session_.interrupts();
    interrupts.IncludeChildren();
    pid_t child = 0;
    const std::string error =
        Spawn(words, &interrupts.previous_mask(), &child,
              {"ETCD_LOCK_KEY=" + key_, "ETCD_LOCK_REV=" + std::to_string(own.header().revision())});
    if (!error.empty()) return Fail(kError, error);
    int code = kOk;
    siginfo_t info = {};
    // A terminal's interrupt has reached the command, too: the lock is held until it is done with it.
    while (code == kOk && info.si_pid == 0) {
      interrupts.Wait();
      if (session_.is_expired()) code = ReportExpiry();
      // Another client gets the lock when the lease expires. etcdctl lets the command run on.
      if (code != kOk && ProgramName() != "etcdctl") kill(child, SIGTERM);
      waitid(P_PID, static_cast<id_t>(child), &info, WEXITED | (code == kOk ? WNOHANG : 0));
    }
    if (code != kOk || info.si_status == 0) return code;
    if (info.si_code != CLD_EXITED) return Fail(255, std::string("signal: ") + strsignal(info.si_status));
    return Fail(info.si_status, "exit status " + std::to_string(info.si_status));
  }

 private:
  int ReportExpiry() const { return Fail(kError, expiry_text_); }

  // The wait needs no limit, because the expiry of the session interrupts it.
  template <typename Request, typename Response>
  int Call(const Method<Request, Response>& method, const Request& request, Response* response) {
    RetryPolicy policy = RetryPolicy::Persistent();
    return client_.Call(method, request, response, &policy);
  }

  // Creates the key, unless an earlier attempt did. `revision` gets the revision of its creation.
  int Enqueue(const std::string& value, int64_t* revision) {
    etcdserverpb::TxnRequest txn;
    etcdserverpb::Compare* const is_absent = txn.add_compare();
    is_absent->set_target(etcdserverpb::Compare::CREATE);
    is_absent->set_key(key_);
    is_absent->set_create_revision(0);
    etcdserverpb::PutRequest* const put = txn.add_success()->mutable_request_put();
    put->set_key(key_);
    put->set_value(value);
    put->set_lease(session_.lease());
    txn.add_failure()->mutable_request_range()->set_key(key_);
    etcdserverpb::TxnResponse response;
    if (const int code = Call(kTxn, txn, &response); code != kOk) return code;
    *revision = response.header().revision();
    for (const auto& result : response.responses()) {
      for (const auto& pair : result.response_range().kvs()) *revision = pair.create_revision();
    }
    return kOk;
  }

  // Watches only the nearest predecessor, so that a release wakes one waiter.
  int WaitForPredecessors(int64_t revision) {
    etcdserverpb::RangeRequest nearest = RangeOfCandidates(name_);
    nearest.set_max_create_revision(revision - 1);
    nearest.set_sort_target(etcdserverpb::RangeRequest::CREATE);
    nearest.set_sort_order(etcdserverpb::RangeRequest::DESCEND);
    nearest.set_limit(1);
    while (true) {
      etcdserverpb::RangeResponse found;
      int code = Call(kRange, nearest, &found);
      if (code != kOk || found.kvs().empty()) return code;
      etcdserverpb::WatchCreateRequest create;
      create.set_key(found.kvs(0).key());
      create.set_start_revision(found.header().revision() + 1);
      create.add_filters(etcdserverpb::WatchCreateRequest::NOPUT);
      Watcher watcher(&client_, RetryPolicy::Persistent());
      watcher.Add(create);
      etcdserverpb::WatchResponse response;
      code = NextChange(&client_, &watcher, &response);
      if (code != kOk) return code;
    }
  }

  Session& session_;
  Client& client_;
  const std::string name_, key_, expiry_text_;
};

// Returns kOk, or the exit code of a reported error.
int GrantSessionLease(Client* client, int64_t ttl_s, etcdserverpb::LeaseGrantResponse* lease) {
  etcdserverpb::LeaseGrantRequest request;
  request.set_ttl(ttl_s > 0 ? ttl_s : kSessionSeconds);
  RetryPolicy policy = RetryPolicy::Repeatable();  // A surplus lease has no keys, and expires.
  const int code = client->Call(kLeaseGrant, request, lease, &policy);
  return code == kOk ? code : client->Report(code);
}

int RunLock(const Context& context, int64_t ttl_s, const Arguments& arguments) {
  if (arguments.empty()) {
    return Fail(kBadArguments, "lock takes a lock name argument and an optional command to execute");
  }
  Client client(context);
  etcdserverpb::LeaseGrantResponse lease;
  if (const int code = GrantSessionLease(&client, ttl_s, &lease); code != kOk) return code;
  Session session(&client, lease);
  Candidate candidate(&session, arguments[0], "session expired");
  etcdserverpb::RangeResponse own;
  if (const int code = candidate.Win("", &own); code != kOk) return session.End(code);
  if (arguments.size() == 1) return session.End(candidate.Hold(own));
  return session.End(candidate.HoldWhile({arguments.begin() + 1, arguments.end()}, own));
}

// Shows each leader of an election, and each value that it proclaims. It follows all candidates with one watch, so it
// also shows the leaders that came and went while no member was reachable.
class ElectionObserver {
 public:
  ElectionObserver(Client* client, const std::string& name)
      : client_(*client), range_(RangeOfCandidates(name)) {}

  // Runs until an interrupt, which returns kOk, or until an error, which it reports.
  int Run() {
    int code = kOk;
    for (RetryPolicy policy = RetryPolicy::Repeatable(); code == kOk; policy = RetryPolicy::Persistent()) {
      etcdserverpb::RangeResponse listed;
      code = client_.Call(kRange, range_, &listed, &policy);
      if (code == kOk) code = FollowUntilCompacted(listed);
    }
    if (code == kInterrupted) return kOk;
    if (has_output_error_) return code;
    return Fail(kError, "elect: observer lost" +
                            (ShowsAdvice() ? " (" + client_.ErrorWithSilentMembers() + ")" : ""));
  }

 private:
  int FollowUntilCompacted(const etcdserverpb::RangeResponse& listed) {
    candidates_.clear();
    for (const auto& pair : listed.kvs()) candidates_[pair.key()] = pair;
    int code = ShowLeaderIfChanged(listed.header());
    etcdserverpb::WatchCreateRequest create;
    create.set_key(range_.key());
    create.set_range_end(range_.range_end());
    create.set_start_revision(listed.header().revision() + 1);
    Watcher watcher(&client_, RetryPolicy::Persistent());
    watcher.Add(create);
    etcdserverpb::WatchResponse response;
    while (code == kOk && !response.canceled()) {
      code = NextChange(&client_, &watcher, &response);
      if (code == kOk) code = ApplyEvents(response);
    }
    return code;
  }

  int ApplyEvents(const etcdserverpb::WatchResponse& response) {
    etcdserverpb::ResponseHeader header = response.header();
    for (int i = 0; i < response.events_size(); ++i) {
      const mvccpb::KeyValue& pair = response.events(i).kv();
      if (response.events(i).type() == mvccpb::Event::DELETE) {
        candidates_.erase(pair.key());
      } else {
        candidates_[pair.key()] = pair;
      }
      // A state in the middle of a revision never existed.
      if (i + 1 < response.events_size() && response.events(i + 1).kv().mod_revision() == pair.mod_revision())
        continue;
      header.set_revision(pair.mod_revision());
      if (const int code = ShowLeaderIfChanged(header); code != kOk) return code;
    }
    return kOk;
  }

  int ShowLeaderIfChanged(const etcdserverpb::ResponseHeader& header) {
    const auto first = std::ranges::min_element(
        candidates_, {}, [](const auto& item) { return item.second.create_revision(); });
    if (first == candidates_.end()) return kOk;
    const mvccpb::KeyValue& leader = first->second;
    if (leader.key() == shown_.key() && leader.mod_revision() == shown_.mod_revision()) return kOk;
    shown_ = leader;
    etcdserverpb::RangeResponse response;
    *response.mutable_header() = header;
    *response.add_kvs() = leader;
    if (!RunsAsEtcdTool()) response.set_count(1);
    const int code = ShowCandidate(client_.context(), response);
    has_output_error_ = code != kOk || std::ferror(stdout) != 0;
    return has_output_error_ && code == kOk ? kError : code;
  }

  Client& client_;
  const etcdserverpb::RangeRequest range_;
  std::map<std::string, mvccpb::KeyValue> candidates_;
  mvccpb::KeyValue shown_;
  bool has_output_error_ = false;
};

int Observe(Client* client, const std::string& name) {
  if (const int code = client->Connect(); code != kOk) return client->Report(code);
  const Interrupts interrupts;
  client->WakeAt(interrupts.descriptor());
  return ElectionObserver(client, name).Run();
}

int RunElect(const Context& context, bool is_listening, const Arguments& arguments) {
  if (arguments.size() != 1 && arguments.size() != 2) {
    return Fail(kBadArguments, "elect takes one election name argument and an optional proposal argument");
  }
  if (arguments.size() == 1 && !is_listening) {
    return Fail(kBadArguments, "no proposal argument but -l not set");
  }
  if (arguments.size() == 2 && is_listening) return Fail(kBadArguments, "proposal given but -l is set");
  Client client(context);
  if (is_listening) return Observe(&client, arguments[0]);
  etcdserverpb::LeaseGrantResponse lease;
  if (const int code = GrantSessionLease(&client, kSessionSeconds, &lease); code != kOk) return code;
  Session session(&client, lease);
  Candidate candidate(&session, arguments[0], "elect: session expired");
  etcdserverpb::RangeResponse own;
  const int code = candidate.Win(arguments[1], &own);
  return session.End(code == kOk ? candidate.Hold(own) : code);
}

}  // namespace

void AddLockCommands(Command* root, const Context* context) {
  auto ttl_s = std::make_shared<int64_t>(10);
  Command* const lock = root->Add("lock <lockname> [command arguments...]",
                                  "Acquire a lock, and hold it until interrupted or while a command runs",
                                  [=](const Arguments& words) { return RunLock(*context, *ttl_s, words); });
  lock->Add("ttl", ttl_s.get(), "Seconds until the lock is released if keywayctl dies. 0 means 60.")
      ->SetUnit(NumberUnit::kSeconds);
  lock->Explain("The command runs with ETCD_LOCK_KEY and ETCD_LOCK_REV in its environment, and without standard input.");
  auto is_listening = std::make_shared<bool>(false);
  root->Add("elect <election-name> [proposal]", "Campaign in an election, or observe its leader",
            [=](const Arguments& words) { return RunElect(*context, *is_listening, words); })
      ->Add("listen,l", is_listening.get(), "Print each new leader instead of campaigning.");
}

}  // namespace keyway::ctl
