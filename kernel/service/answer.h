// SPDX-License-Identifier: Apache-2.0
//
// Answer: what a client is owed for a request. It goes from place to place with the request, and is given exactly
// once; one that is dropped says STOPPED.
//
// OpenRequests has all that are owed. It answers those that have waited for the cluster for too long, and at the end all.
// So an Answer may be void when its turn comes: whoever keeps one looks first. The links are in the request itself, so
// that neither costs memory. [core]
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <new>
#include <string_view>
#include <utility>

#include "kernel/base/outcome.h"
#include "kernel/base/reply.h"
#include "kernel/base/request_weight.h"
#include "kernel/raft/raft.h"
#include "kernel/replica/self.h"
#include "kernel/service/telemetry/trails.h"
#include "kernel/state/state.h"
#include "keyway/kernel.h"

namespace keyway::core {

class OpenRequests;

// What is said to who has left, has come too late, or has waited in vain for a leader that takes the command.
inline constexpr Outcome kLeft = {KW_DEADLINE_EXCEEDED, 0};

// The plugin may change it at any time: see kw_cancel().
inline bool IsPast(const kw_request& request, uint64_t now_ns) {
  const uint64_t deadline_ns = __atomic_load_n(&request.deadline_ns, __ATOMIC_RELAXED);
  return deadline_ns != 0 && deadline_ns <= now_ns;
}

class Answer {
 public:
  Answer() = default;
  Answer(Answer&& other) noexcept { Take(&other); }
  Answer& operator=(Answer&& other) noexcept {
    Drop();
    Take(&other);
    return *this;
  }
  ~Answer() { Drop(); }

  // Whether it is still owed.
  explicit operator bool() const { return request_ != nullptr; }
  const kw_request& request() const { return *request_; }
  Host& host() const;
  // The request as the struct of its kind.
  template <typename T>
  const T& As() const {
    return *reinterpret_cast<const T*>(request_);
  }

  // The request's weight in fair queues.
  uint32_t weight() const { return weight_; }
  void set_weight(uint32_t weight) { weight_ = weight; }

  // Whether nobody waits for it any more. What is under way for it may be dropped then.
  bool IsLeft() const;

  // With a header as of now.
  ReplyPtr NewReply() const;
  void Ok(ReplyPtr reply);
  void Fail(Outcome outcome, std::string_view text = {});
  // The rest is this member's own work, and takes as long as it takes.
  void StopWaiting();
  // It depends on others again.
  void WaitAgain();
  // How far it has got: see Trails.
  void OnProposed();
  void OnBegun(const EntryTimes& times = {});
  void PrefetchTrail() const;

 private:
  friend class OpenRequests;
  void Take(Answer* other);
  void Drop();
  // Takes the request out of the table. It is the plugin's again with its done().
  kw_request* Close();

  kw_request* request_ = nullptr;
  OpenRequests* table_ = nullptr;
  uint32_t weight_ = kWeightDefault;
};

class OpenRequests {
 public:
  // All outlive this, and this outlives its Answers. There may be no `raft` yet.
  OpenRequests(Self* self, const std::unique_ptr<raft::Raft>& raft, const State* state, Trails* trails)
      : self_(self), raft_(raft), state_(state), trails_(trails) {}
  OpenRequests(const OpenRequests&) = delete;
  OpenRequests& operator=(const OpenRequests&) = delete;

  Answer Open(kw_request* request);
  size_t size() const { return size_; }
  ReplyPtr NewReply() const;

  // Fails those that have waited for `limit_ms`, the oldest first, as many as a turn has room for. Returns how many.
  // `outcome_of` gets since when each has waited. If it returns success, the request waits for another period.
  size_t Expire(uint64_t limit_ms,
                const std::function<Outcome(const kw_request&, uint64_t since_ms)>& outcome_of);
  // Whether the last Expire() has left some.
  bool has_overdue() const { return has_overdue_; }
  void FailAll(Outcome outcome);
  // Calls `visit` for each request that waits for the cluster. It may complete that request, but no other.
  void OfferWaiting(const std::function<void(Answer*)>& visit);
  // For the simulator: the process is gone, and with it all that it owed. Nobody is answered any more.
  void Abandon() { is_abandoned_ = true; }

 private:
  friend class Answer;
  struct List {
    kw_request *first = nullptr, *last = nullptr;
  };
  struct Links {  // In kw_request::kernel.
    kw_request *previous, *next;
    Answer* holder;
    uint64_t since_ms : 40;  // 0: it does not wait any more.
    uint64_t trail : 24;     // Of Trails.
  };
  static Links& LinksOf(kw_request* request) {
    return *std::launder(reinterpret_cast<Links*>(request->kernel));
  }
  uint64_t Now() const;
  void Append(kw_request* request, List* list);
  void Remove(kw_request* request);

  Self* const self_;
  const std::unique_ptr<raft::Raft>& raft_;
  const State* const state_;
  Trails* const trails_;
  List waiting_;  // The oldest first.
  List working_;
  size_t size_ = 0;
  bool has_overdue_ = false;
  bool is_abandoned_ = false;
};

// Answers a request that never came to be open.
void Refuse(kw_request* request, Outcome outcome, std::string_view text = {});

inline void Answer::Take(Answer* other) {
  request_ = std::exchange(other->request_, nullptr);
  table_ = other->table_;
  weight_ = other->weight_;
  if (request_ != nullptr) OpenRequests::LinksOf(request_).holder = this;
}

inline bool Answer::IsLeft() const { return IsPast(*request_, table_->self_->now_ns); }
inline void Answer::OnProposed() { table_->trails_->OnProposed(OpenRequests::LinksOf(request_).trail); }
inline void Answer::PrefetchTrail() const { table_->trails_->Prefetch(OpenRequests::LinksOf(request_).trail); }
inline void Answer::OnBegun(const EntryTimes& times) {
  table_->trails_->OnBegun(OpenRequests::LinksOf(request_).trail, times);
}

inline void Answer::Drop() {
  if (request_ != nullptr && !table_->is_abandoned_) Fail(Failure(KW_DETAIL_STOPPED));
}

}  // namespace keyway::core
