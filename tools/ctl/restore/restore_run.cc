// SPDX-License-Identifier: Apache-2.0
#include "restore/restore_run.h"

#include <algorithm>
#include <chrono>
#include <deque>
#include <memory>
#include <random>
#include <span>
#include <utility>

#include "keyway/kernel.h"
#include "rewind/batches.h"
#include "rewind/key_pages.h"

namespace keyway::ctl {
namespace {

constexpr Method<keywaypb::RestoreStepRequest, keywaypb::RestoreStepResponse> kRestoreStep{
    "/keywaypb.Restore/RestoreStep"};
// So many writes keep the network, the logs and the stores busy at the same time.
constexpr size_t kWritesInFlightMax = 8;
constexpr size_t kWriteBytesMax = 1U << 20;

keywaypb::RestoreStepRequest MakeStepRequest(uint64_t action, std::string body) {
  keywaypb::RestoreStepRequest request;
  request.set_action(action);
  request.set_body(std::move(body));
  return request;
}

// Encodes the wanted changes of a batch, and counts them.
Fault EncodeWrite(std::span<KeyChange> batch, const RestoreRun::Prepare& prepare, restore::Write* write,
                  ChangeCounts* counts) {
  for (KeyChange& change : batch) {
    int64_t lease_ttl_s = 0;
    bool is_wanted = true;
    if (Fault fault = prepare(&change, &lease_ttl_s, &is_wanted); fault.code != kOk) return fault;
    if (!is_wanted) continue;
    const KeyChange::Head& head = change.head;
    write->keys.push_back(
        {change.key, change.value, head.create_revision, head.version, head.lease, lease_ttl_s});
    ++(*counts)[head.kind];
  }
  return {};
}

}  // namespace

RestoreRun::RestoreRun(Client* client) : client_(client) {
  std::random_device random;
  sender_.run = uint64_t{random()} << 32 | random() | 1;
}

Fault RestoreRun::Call(const keywaypb::RestoreStepRequest& request, keywaypb::RestoreStepResponse* response) {
  // A wrong endpoint fails at once.
  RetryPolicy policy = has_answered_ ? MakeOutagePolicy() : RetryPolicy::Repeatable();
  const int code = client_->Call(kRestoreStep, request, response, &policy);
  has_answered_ = has_answered_ || code == kOk;
  if (code == kOk) return {};
  const RpcStatus& status = client_->status();
  if (code == kInterrupted) return {code, "interrupted"};
  if (status.code == KW_UNIMPLEMENTED) {
    return {kError, client_->endpoint() +
                        " is etcd or an older release of Keyway. Restore with `keywayctl snapshot restore`"};
  }
  if (status.code == RpcStatus::kFailedPrecondition) return {code, status.text};
  const bool lacks_leader = !has_answered_ && status.origin == RpcStatus::Origin::kResponse &&
                            ClassifyFailure(status) != FailureKind::kFinal &&
                            ClassifyFailure(status) != FailureKind::kExpiredToken;
  return {
      code,
      client_->ErrorWithSilentMembers() +
          (lacks_leader
               ? ". A restore needs a leader. If a majority is lost, run `keywayctl cluster recover` first"
               : "")};
}

Fault RestoreRun::Send(uint64_t action, std::string body) {
  keywaypb::RestoreStepResponse ignored;
  return Call(MakeStepRequest(action, std::move(body)), &ignored);
}

Fault RestoreRun::TakeStatus(uint64_t action) {
  keywaypb::RestoreStepResponse response;
  if (Fault fault = Call(MakeStepRequest(action, ""), &response); fault.code != kOk) return fault;
  status_ = {.cluster_id = response.header().cluster_id(),
             .applied_index = response.applied_index(),
             .request_bytes_max = response.request_bytes_max(),
             .revision = response.header().revision(),
             .history = DecodeHistory(response.history())};
  for (const auto& entry : response.entries()) {
    if (entry.name() == restore::kTestimonyEntry)
      status_.testimony = restore::Decode<restore::Testimony>(entry.value());
    if (entry.name() != restore::kProgressRule) continue;
    status_.progress = restore::Decode<restore::Progress>(entry.value());
    if (!status_.progress.has_value())
      return {kError, "a newer keywayctl has begun a restore. Use that release"};
  }
  return {};
}

// The first leader of a new cluster names its history, and makes it wait, within moments.
Fault RestoreRun::ReadStatus() {
  constexpr std::chrono::milliseconds kPause{50};
  const Deadline deadline = client_->Timeout();
  while (true) {
    Fault fault = TakeStatus(KW_RESTORE_STATUS);
    if (fault.code != kOk || (!status_.history.empty() && !status_.history.back().is_provisional()))
      return fault;
    const Deadline now = std::chrono::steady_clock::now();
    if (now >= deadline)
      return {kError, "the cluster has not named its history yet. Check `keywayctl doctor`"};
    if (const int code = client_->SleepUntil(now + kPause); code != kOk) return {code, "interrupted"};
  }
}

Fault RestoreRun::Preview(const restore::Target& target, std::vector<restore::Rule>* differences) {
  keywaypb::RestoreStepResponse response;
  Fault fault = Call(MakeStepRequest(KW_RESTORE_PREVIEW, restore::Encode(target)), &response);
  for (const auto& entry : response.entries())
    differences->push_back({entry.kind(), entry.name(), entry.value()});
  return fault;
}

Fault RestoreRun::StartEmpty() {
  constexpr std::chrono::milliseconds kPause{100};
  const Deadline deadline = client_->Timeout();
  while (true) {
    Fault fault = TakeStatus(KW_RESTORE_START_EMPTY);
    if (fault.code != kOk || !status_.testimony.has_value()) return fault;
    const Deadline now = std::chrono::steady_clock::now();
    if (now >= deadline) return {kError, "the cluster has not opened yet. Run the command again"};
    if (const int code = client_->SleepUntil(now + kPause); code != kOk) return {code, "interrupted"};
  }
}

Fault RestoreRun::CountKeys(int64_t revision, uint64_t* count) {
  etcdserverpb::RangeRequest request = MakePrefixRange("");
  request.set_count_only(true);
  request.set_revision(revision);
  etcdserverpb::RangeResponse response;
  const int code = CallThroughOutage(client_, kRange, request, &response);
  *count = static_cast<uint64_t>(response.count());
  return {code, code == kOk ? "" : client_->ErrorWithSilentMembers()};
}

Fault RestoreRun::Freeze(const std::string& backup, const std::string& resume_command) {
  sender_.history = GetHistoryId(status_.history);
  const uint64_t replaced_run = status_.progress.value_or(restore::Progress()).run;
  Fault fault = Send(KW_RESTORE_FREEZE,
                     restore::Encode(restore::Freeze{sender_, replaced_run, backup, resume_command}));
  if (fault.code == kOk) fault = ReadStatus();
  if (fault.code == kOk && !IsOwner()) return {kError, "another command has taken over this restore"};
  return fault.code == kOk ? CountKeys(0, &frozen_key_count_) : fault;
}

Fault RestoreRun::Start(int64_t start_revision, const std::string& undo_command) {
  return Send(KW_RESTORE_START,
              restore::Encode(restore::Start{sender_, status_.revision, start_revision, undo_command}));
}

// Each key is in one batch, and writing it twice changes nothing. So a batch that fails is simply sent again.
Fault RestoreRun::Write(const ChangeList& changes, const Prepare& prepare) {
  struct Pending {
    keywaypb::RestoreStepRequest request;
    std::unique_ptr<Rpc> maybe_call;
  };
  std::deque<Pending> in_flight;
  const auto await_oldest = [&]() -> Fault {
    const Pending oldest = std::move(in_flight.front());
    in_flight.pop_front();
    keywaypb::RestoreStepResponse response;
    const bool is_done = oldest.maybe_call != nullptr && oldest.maybe_call->Receive(&response);
    return is_done ? Fault{} : Call(oldest.request, &response);
  };
  Progress progress(ProgressUnit::kKeys);
  const BatchLimits limits = {restore::kWriteKeysMax,
                              std::min<size_t>(kWriteBytesMax, status_.request_bytes_max)};
  Fault fault = SendInBatches(client_, changes, limits, &progress, [&](std::span<KeyChange> batch) -> Fault {
    restore::Write write = {.sender = sender_};
    if (Fault failure = EncodeWrite(batch, prepare, &write, &written_);
        failure.code != kOk || write.keys.empty())
      return failure;
    Pending& pending = in_flight.emplace_back(MakeStepRequest(KW_RESTORE_WRITE, restore::Encode(write)));
    if (client_->Connect() == kOk) {
      pending.maybe_call = client_->Start(kRestoreStep, client_->Timeout());
      pending.maybe_call->Send(pending.request, true);
      pending.maybe_call->Flush();
    }
    return in_flight.size() < kWritesInFlightMax ? Fault{} : await_oldest();
  });
  while (fault.code == kOk && !in_flight.empty()) fault = await_oldest();
  return fault;
}

uint64_t RestoreRun::CountExpectedKeys() const {
  return frozen_key_count_ + written_[KeyChange::kCreate] - written_[KeyChange::kDelete];
}

bool RestoreRun::HasCommitted() const {
  return std::ranges::contains(status_.history, restore::MakeHistoryId(sender_), &Fork::id);
}

Fault RestoreRun::ConfirmEnd(Fault fault) {
  if (fault.code == kOk || client_->status().code != RpcStatus::kFailedPrecondition ||
      ReadStatus().code != kOk)
    return fault;
  return HasCommitted() ? Fault{} : fault;
}

Fault RestoreRun::Finish(uint64_t restored_history, const restore::Target& target) {
  return ConfirmEnd(Send(KW_RESTORE_FINISH, restore::Encode(restore::Finish{sender_, CountExpectedKeys(),
                                                                            restored_history, target})));
}

Fault RestoreRun::Abort() {
  const Fault fault =
      ConfirmEnd(Send(KW_RESTORE_ABORT, restore::Encode(restore::Finish{sender_, CountExpectedKeys()})));
  // An abort before the start begins no history.
  const bool is_as_before = !status_.progress.has_value() && GetHistoryId(status_.history) == sender_.history;
  return is_as_before && fault.code != kInterrupted && client_->status().ok() ? Fault{} : fault;
}

}  // namespace keyway::ctl
