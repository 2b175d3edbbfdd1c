// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/write/proposals.h"

#include <utility>

#include "kernel/base/limits.h"
#include "kernel/service/prefetch.h"
#include "kernel/service/write/forwarded.h"

namespace keyway::core {
namespace {

constexpr uint64_t kAskAfterMs = 1000;  // Unless the connection to the leader is new.
constexpr uint64_t kNeverAgain =
    UINT64_MAX;                       // As the term of one that a snapshot may have: it is to be refused.
constexpr size_t kFewRecordsMax = 2;  // A value is compared, and read if it is another.

}  // namespace

Proposals::Proposals(const Parts& parts) : parts_(parts), pending_(parts.self->random() | 1) {}

// ---- on their way ----------------------------------------------------------------------------------------

void Proposals::Add(Answer&& answer, Chosen&& chosen) {
  const uint64_t id = pending_.next_id();
  Pending& pending = *pending_.Add();
  if (const Pending* next = pending_.next_unused()) PrefetchBytes(next, sizeof *next);
  pending.answer = std::move(answer);
  pending.chosen = std::move(chosen);
  const bool is_txn = pending.answer && pending.answer.request().kind == KW_REQ_TXN;
  if (!is_txn || !HoldIfCostly(id, pending.answer)) Send(id, &pending);
}

bool Proposals::HoldIfCostly(uint64_t id, const Answer& answer) {
  const kw_txn& txn = answer.As<kw_txn_request>().txn;
  const mvcc::Mvcc& mvcc = *parts_.state->mvcc;
  if (mvcc::HoldsUpWrites(mvcc, txn, parts_.self->config.steps.apply_keys_per_turn / 2)) {
    long_.waiting.Push(answer.request(), answer.weight(), kFairQuantumKeys, {id, 1});
    return true;
  }
  // There would be room if all were like this one: no look at the index.
  if (mvcc::CountNeededRecords(txn) * pending_.size() <= kLargeRecordsMax) return false;
  const size_t records = mvcc::CountLargeRecords(mvcc, txn);
  if (records == 0) return false;
  Window& window = records <= kFewRecordsMax ? few_large_ : many_large_;
  window.waiting.Push(answer.request(), answer.weight(), records * kFairQuantumKeys, {id, records});
  return true;
}

void Proposals::SendWaiting(Window* window) {
  while (!window->waiting.empty() && keys_left_ != 0) {
    const auto [id, places] = window->waiting.front();
    if (window->places != 0 && window->places + places > window->places_max) return;
    window->waiting.Pop();
    Pending* const pending = pending_.Find(id);
    if (pending == nullptr) continue;
    if (!pending->answer || pending->answer.IsLeft()) {
      Refuse(id, kLeft);
      Charge(0);
      continue;
    }
    pending->maybe_window = window;
    pending->places = places;
    window->places += places;
    Charge(Send(id, pending));
  }
}

// For one command of so many bytes.
void Proposals::Charge(size_t bytes) { keys_left_ -= std::min(keys_left_, 1 + bytes / mvcc::kBytesPerKey); }

Answer Proposals::Erase(uint64_t id, Pending* pending) {
  Answer answer = std::move(pending->answer);
  if (pending->maybe_window != nullptr) pending->maybe_window->places -= pending->places;
  parts_.intake->GetWindow(pending->cost)->Remove(pending->cost);
  pending_.Erase(id);
  return answer;
}

// Proposals are usually applied in the order of their IDs, and their requests have left the processor's cache by then.
void Proposals::PrefetchAfter(uint64_t id) const {
  const auto find_request = [this](uint64_t of) {
    const Pending* const pending = pending_.Find(of);
    return pending != nullptr && pending->answer ? &pending->answer.request() : nullptr;
  };
  if (const Pending* pending = pending_.Find(id + 4)) PrefetchBytes(pending, sizeof *pending);
  if (const kw_request* request = find_request(id + 3)) PrefetchBytes(request, sizeof(kw_txn_request));
  if (const Pending* pending = pending_.Find(id + 2); pending != nullptr && pending->answer) {
    PrefetchFirstOp(pending->answer.request());
    pending->answer.PrefetchTrail();
  }
  if (const kw_request* request = find_request(id + 1)) {
    PrefetchLine(request->ctx);  // The plugin's state, which done() usually writes.
    PrefetchLine(request->caller.address.ptr);
    if (const kw_op* op = FindFirstOp(*request)) PrefetchLine(op->key.ptr);
  }
}

Answer Proposals::Take(const ProposalSource& source) {
  if (source.origin != parts_.self->identity.member_id || source.id == 0) return {};
  Pending* const pending = pending_.Find(source.id);
  if (pending == nullptr) return {};
  PrefetchAfter(source.id);
  parts_.intake->GetWindow(pending->cost)->OnApplied(pending->sent_ms, parts_.self->now_ms());
  Answer answer = Erase(source.id, pending);
  if (answer) KW_CHECK(IsSame(source.caller, answer.request().caller));  // Whatever way it took.
  return answer;
}

// Appends it to `out`, and returns its bytes. One that is too large is refused instead: 0.
size_t Proposals::Encode(uint64_t id, const Pending& pending, std::string* out) {
  const kw_request& request = pending.answer.request();
  const ProposalSource source = {parts_.self->identity.member_id, id, request.caller};
  const size_t start = out->size();
  const Verb& verb = *VerbOf(request);
  verb.encode(source, request, pending.chosen, out);
  const size_t bytes = out->size() - start;
  const Outcome outcome = verb.ignores_size_limit ? Outcome{} : parts_.admission->CheckSize(bytes);
  if (outcome.ok()) return bytes;
  out->resize(start);
  Refuse(id, outcome);
  return 0;
}

// Returns the bytes that it has sent.
size_t Proposals::Send(uint64_t id, Pending* pending) {
  const raft::Raft& raft = *parts_.raft;
  pending->sent_ms = parts_.self->now_ms();
  if (raft.leader() == 0 || (raft.role() == raft::Role::kLeader && raft.transferring())) {
    PutBack(id, pending);
    return 0;
  }
  pending->term = raft.term();
  pending->answer.OnProposed();
  if (pending->cost == 0) {
    pending->cost = EstimateWriteCost(pending->answer.request());
    parts_.intake->GetWindow(pending->cost)->Add(pending->cost, pending->sent_ms);
  }
  if (pending->chosen.is_alone) return SendAlone(id, *pending);
  const size_t bytes = Encode(id, *pending, &batch_);
  if (bytes == 0) return 0;
  batch_ids_.push_back(id);
  // Each change of users stores a whole role or user, and the engine is written between entries only.
  const bool is_of_users = !pending->chosen.change.empty();
  if (batch_.size() >= kProposalBatchBytes || is_of_users) ProposeBatch();
  return bytes;
}

size_t Proposals::SendAlone(uint64_t id, const Pending& pending) {
  std::string proposal;
  if (Encode(id, pending, &proposal) == 0) return 0;
  if (parts_.raft->role() != raft::Role::kLeader) {
    SendToLeader(true, proposal);
  } else if (const Outcome outcome = parts_.changes->Propose(proposal); !outcome.ok()) {
    Refuse(id, outcome);
  }
  return proposal.size();
}

void Proposals::SendToLeader(bool is_member_change, std::string_view proposals) const {
  const uint64_t leader = parts_.raft->leader();
  std::string head = parts_.port->Frame(FrameKind::kPropose, leader);
  PutFixed64(&head, parts_.raft->term());
  head.push_back(is_member_change ? 1 : 0);
  parts_.port->Send(leader, is_member_change ? KW_LANE_CONTROL : KW_LANE_BULK, head, proposals);
}

void Proposals::PutBack(uint64_t id, Pending* pending) {
  pending->term = 0;
  unsent_.push_back(id);
}

// By the leader, or for its size.
void Proposals::Refuse(uint64_t id, Outcome outcome) {
  Pending* const pending = pending_.Find(id);
  if (pending == nullptr) return;
  if (outcome.detail == KW_DETAIL_LEADER_CHANGED) return PutBack(id, pending);  // Not now.
  if (Answer answer = Erase(id, pending)) answer.Fail(outcome);
}

void Proposals::Flush() {
  SendAgain();
  for (Window* const window : {&long_, &few_large_, &many_large_}) {
    if (!window->waiting.empty()) SendWaiting(window);
  }
  ProposeBatch();
}

void Proposals::ProposeBatch() {
  if (batch_.empty()) return;
  bool is_sent = false;
  if (parts_.raft->role() == raft::Role::kLeader) {
    is_sent = parts_.raft->Propose(SharedBytes::Copy(batch_)) != 0;
  } else if (parts_.raft->leader() != 0) {
    SendToLeader(false, batch_);
    is_sent = true;
  }
  for (uint64_t id : batch_ids_) {
    Pending* const pending = pending_.Find(id);
    if (pending == nullptr) continue;
    pending->term = parts_.raft->term();
    if (!is_sent) PutBack(id, pending);
    const int64_t granted = pending->chosen.lease;
    if (granted != 0 && parts_.raft->role() == raft::Role::kLeader)
      parts_.state->leases->ExpectGrant(granted);
  }
  batch_ids_.clear();
  batch_.clear();
  if (batch_.capacity() > kProposalBatchBytes + kRequestBytesBase) batch_.shrink_to_fit();
}

void Proposals::ProposeAlone(std::string_view command) {
  Flush();
  batch_ += command;
  ProposeBatch();
}

// ---- once more -------------------------------------------------------------------------------------------

void Proposals::Retry() {
  if (unsent_.empty() || parts_.raft->leader() == 0) return;
  again_.insert(again_.end(), unsent_.begin(), unsent_.end());
  unsent_.clear();
  SendAgain();
}

void Proposals::SendAgain() {
  while (!again_.empty() && keys_left_ != 0) {
    const uint64_t id = again_.front();
    again_.pop_front();
    Pending* const pending = pending_.Find(id);
    if (pending == nullptr || !pending->answer) continue;
    if (pending->term == kNeverAgain) {
      Refuse(id, Failure(KW_DETAIL_TIMEOUT_LEADER_FAILED));
      Charge(0);
    } else if (pending->term == 0) {
      Charge(Send(id, pending));
    }
  }
}

void Proposals::OnEntryTerm(uint64_t term) {
  Flush();  // Those in the batch are not sent yet, and so not lost.
  pending_.ForEach([&](uint64_t id, Pending* pending) {
    if (pending->term != 0 && pending->term < term) PutBack(id, pending);
  });
  Retry();
}

void Proposals::OnInstalled() {
  pending_.ForEach([&](uint64_t id, Pending* pending) {
    if (pending->term == 0) return;
    pending->term = kNeverAgain;
    again_.push_back(id);
  });
  SendAgain();
}

void Proposals::OfferUnsent(const std::function<void(Answer*)>& visit) {
  pending_.ForEach([&](uint64_t id, Pending* pending) {
    if (pending->term != 0 || !pending->answer) return;
    visit(&pending->answer);
    if (!pending->answer) Erase(id, pending);
  });
  std::erase_if(unsent_, [this](uint64_t id) { return pending_.Find(id) == nullptr; });
}

void Proposals::DropVoid() {
  pending_.ForEach([&](uint64_t id, Pending* pending) {
    if (!pending->answer) Erase(id, pending);
  });
}

// ---- with the leader -------------------------------------------------------------------------------------

void Proposals::Tick() {
  Retry();
  if (parts_.self->now_ms() < asked_ms_ + kAskAfterMs) return;
  asked_ms_ = parts_.self->now_ms();
  AskFor(kAskAfterMs);
}

// On the lane on which they went, so that the question does not overtake them.
void Proposals::AskFor(uint64_t older_ms) {
  const uint64_t leader = parts_.raft->leader(), term = parts_.raft->term();
  if (leader == 0 || leader == parts_.self->identity.member_id || pending_.size() == 0) return;
  std::vector<uint64_t> ids;
  pending_.ForEach([&](uint64_t id, const Pending* pending) {
    if (ids.size() == kProposalsAskedMax || pending->term != term || pending->chosen.is_alone) return;
    if (pending->sent_ms + older_ms <= parts_.self->now_ms()) ids.push_back(id);
  });
  if (ids.empty()) return;
  Flush();
  std::string frame = parts_.port->Frame(FrameKind::kProposeQuery, leader);
  PutFixed64(&frame, term);
  PutFixed32(&frame, static_cast<uint32_t>(ids.size()));
  for (uint64_t id : ids) PutFixed64(&frame, id);
  parts_.port->Send(leader, KW_LANE_BULK, frame);
}

void Proposals::OnLost(uint64_t from, Reader* reader) {
  const uint64_t term = reader->Fixed64();
  const size_t count = reader->Fixed32();
  if (!reader->ok() || from != parts_.raft->leader() || term != parts_.raft->term()) return;
  if (reader->remaining() != count * 8) return;
  for (size_t i = 0; i < count; ++i) {
    const uint64_t id = reader->Fixed64();
    Pending* const lost = pending_.Find(id);
    if (lost == nullptr || lost->term != term) continue;
    lost->term = 0;
    again_.push_back(pending_.next_id());
    *pending_.Add() = std::move(*lost);  // With its places in a window.
    pending_.Erase(id);
  }
}

void Proposals::OnResult(uint64_t from, Reader* reader) {
  const uint64_t term = reader->Fixed64(), id = reader->Fixed64();
  Outcome outcome;
  outcome.code = static_cast<int32_t>(reader->Fixed32());
  outcome.detail = reader->Fixed32();
  if (!reader->ok() || outcome.ok()) return;
  // Of an earlier leader: a later one has it, and may have taken it.
  if (from != parts_.raft->leader() || term != parts_.raft->term()) return;
  const Pending* const pending = pending_.Find(id);
  if (pending != nullptr && pending->term == term) Refuse(id, outcome);
}

}  // namespace keyway::core
