// SPDX-License-Identifier: Apache-2.0
//
// A host for the tests of api-etcd: a toy keyway.kernel/1 over std::map on a thread of its own, the
// steady clock, cells, and an identity with settable TLS material. Not durable, not replicated.
#pragma once

#include <atomic>
#include <condition_variable>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <set>
#include <string>
#include <thread>
#include <vector>

#include "fake_users.h"
#include "keyway/host.h"
#include "keyway/kernel.h"

namespace keyway::api_etcd::testing {

struct FakeRecord {
  std::string key, value;
  int64_t create = 0, mod = 0, version = 0, lease = 0;
  std::string Encode() const;
};

class FakeKernel {
 public:
  FakeKernel();
  ~FakeKernel();

  const kw_host* host() { return &host_; }

  // Requests wait from now on; Resume() lets them go.
  void Pause();
  void PauseAll();  // Calls for watches, too.
  void Resume();
  // Stops the plugin's event loops when they next read the clock, which each iteration does.
  void HoldLoops() { time_.is_held = true; }
  // Lets the loops continue once the kernel has responded to all requests. It must not be paused.
  void ReleaseLoops();
  // How many watches were open when the plugin submitted its latest put or transaction.
  size_t watches_before_put() const { return watches_before_put_; }
  // Closes all watches, as a kernel does that cannot go on.
  void Fail();
  void SetLeader(uint64_t leader, uint64_t lost_ns);
  // With a reason, redirectable requests are refused. KW_IMPAIRED_STARTING is a member that has not joined.
  void SetImpairment(uint64_t reason);
  void SetLearner(bool is_learner);
  void SetCorrupt(bool is_corrupt);
  void SetNoSpace(bool has_no_space);
  void SetShortOfMemory() { __atomic_store_n(&state_.short_of_memory, 1, __ATOMIC_RELAXED); }
  void SetTls(const std::string& chain, const std::string& key, const std::string& roots,
              bool requires_certificate, const std::string& lists = "");
  // authenticate() answers this from now on, "revoked: ..."; the TLS material counts as new.
  void RefuseCertificates(const std::string& reason);
  std::string authenticate_principal;  // what authenticate() answers
  std::string
  last_caller();  // Of the newest request: "anonymous", "internal", "user NAME"; of a token "... at REVISION".
  uint64_t Cell(const std::string& name);  // "name{label=value,...}"
  size_t Lines(const std::string& event);  // How many lines of the log had this event.
  size_t open_watches();
  size_t requests_waiting();
  // Those of them that nobody waits for: see kw_cancel().
  size_t requests_canceled();
  size_t progress_questions() const { return progress_questions_; }
  // Records in replies that were not released, each reply counts.
  static size_t held_bytes() { return held_bytes_; }
  // Ranges of which the reply was longer than asked for.
  size_t given_up() const { return given_up_; }
  // Records of events that are held beyond their delivery.
  size_t held_records() const { return held_records_; }
  // The clock is ahead from now on.
  void Advance(uint64_t ns) { time_.ahead_ns += ns; }
  FakeUsers users;
  // Of /metrics, before it is asked for.
  std::string exposition = "fake_metric 1\n";
  std::atomic<int> exposition_renders = 0;

 private:
  struct Version {
    int64_t revision = 0;
    bool is_deleted = false;
    std::shared_ptr<FakeRecord> record;
    std::shared_ptr<std::string> bytes;
  };
  struct Event {
    kw_event event = {};
    std::string key;
    std::shared_ptr<std::string> bytes, prev;
  };
  struct Watch {
    uint64_t id = 0;
    std::string key, end;
    uint32_t flags = 0;
    int64_t next_revision = 0;
    int64_t credit = 0;
    const kw_watch_sink* sink = nullptr;
    void* ctx = nullptr;
    size_t history_index = 0;
  };
  struct Reply;
  struct Delivery : kw_delivery {
    std::vector<kw_watch_batch> list;
    std::deque<std::vector<const kw_event*>> event_lists;
  };
  static bool Contains(const std::string& key, const std::string& end, const std::string& probe);
  struct TxnState {
    int64_t revision = 0;
    bool has_changed = false;
    uint32_t detail = 0;
  };

  void Run();
  void Post(std::function<void()> work);
  void Handle(kw_request* request);
  uint32_t Fill(kw_request* request, Reply* reply);
  uint32_t Range(const kw_range& range, Reply* reply, kw_op_result* out);
  void Txn(const kw_txn& txn, Reply* reply, TxnState* state, std::vector<kw_op_result>* out,
           uint32_t* succeeded);
  bool Holds(const kw_cmp& cmp);
  void Put(const kw_op& op, Reply* reply, TxnState* state, kw_op_result* out);
  void Delete(const std::string& key, const std::string& end, bool wants_prev, Reply* reply, TxnState* state,
              kw_op_result* out);
  uint32_t Lease(kw_lease_request* request, Reply* reply);
  uint32_t Member(kw_member_request* request, Reply* reply);
  const Version* Latest(const std::string& key) const;
  void AddEvent(uint32_t kind, const std::string& key, const Version& now, const Version* before);
  Delivery* DeliveryTo(const kw_watch_sink* sink);
  void Submit(kw_request* const* requests, size_t count);
  void PumpWatches();
  void OpenWatch(Watch watch);
  void Cancel(uint64_t id, int32_t code, uint32_t detail, int64_t compact_revision);

  kw_host host_ = {};
  kw_kernel kernel_ = {};
  kw_clock clock_ = {};
  kw_log log_ = {};
  kw_metrics metrics_ = {};
  kw_exposition exposition_ = {};
  kw_identity identity_ = {};
  kw_node_state state_ = {};

  static inline std::atomic<size_t> held_bytes_ = 0;
  struct {
    std::atomic<uint64_t> ahead_ns = 0;
    std::atomic<bool> is_held = false;
  } time_;
  std::atomic<size_t> watches_before_put_ = 0;
  std::atomic<size_t> progress_questions_ = 0;
  std::atomic<size_t> held_records_ = 0;
  std::atomic<size_t> given_up_ = 0;
  std::mutex mutex_;
  std::condition_variable condition_;
  std::vector<std::function<void()>> queue_;
  std::vector<kw_request*> requests_;
  enum class Paused { kNothing, kRequests, kAll } paused_ = Paused::kNothing;
  bool is_stopping_ = false;
  uint64_t next_watch_ = 1;
  std::string last_caller_;
  std::map<std::string, std::unique_ptr<uint64_t>> cells_;
  std::map<std::string, size_t> lines_;
  size_t open_watches_ = 0;
  struct {
    std::string chain, key, roots, lists, refusal;
    uint32_t flags = 0;
    uint64_t generation = 0;
  } tls_;

  // Of the thread.
  int64_t revision_ = 1;
  int64_t compacted_ = 0;
  std::map<std::string, std::vector<Version>> keys_;
  std::deque<Event> history_;
  std::map<uint64_t, Watch> watches_;
  std::map<const kw_watch_sink*, std::unique_ptr<Delivery>> deliveries_;
  std::map<int64_t, int64_t> leases_;
  std::map<uint64_t, std::vector<std::string>> members_;
  std::thread thread_;
};

}  // namespace keyway::api_etcd::testing
