// SPDX-License-Identifier: Apache-2.0
#include "migrate/replicator.h"

#include <algorithm>

#include "migrate/history.h"
#include "migrate/verify.h"

namespace keyway::ctl::migrate {
namespace {

constexpr size_t kWindowMin = 8;
constexpr size_t kWindowMax = 1000;
constexpr int kNestedOpsMax = 16;
constexpr std::chrono::seconds kHousekeepingInterval{1};
constexpr size_t kPacedBatchMax = 256;
constexpr std::chrono::milliseconds kPacedBatchTimeMax{100};

// A range without a key is refused before it reaches the store. By then, the server has usually queued the request before it.
void AwaitRoundTrip(Client* client) {
  const std::unique_ptr<Rpc> call = client->Start(kRange, client->Timeout());
  etcdserverpb::RangeResponse ignored;
  call->Send(etcdserverpb::RangeRequest(), true);
  (void)call->Receive(&ignored);
}

// Returns the calls that were started. A paced batch ends at the first error, because the rest would be refused too.
std::vector<std::unique_ptr<Rpc>> SendTransactions(Client* client,
                                                   std::span<const etcdserverpb::TxnRequest> requests,
                                                   bool is_paced) {
  const Clock::time_point end = Clock::now() + kPacedBatchTimeMax;
  const auto has_failed = [](const std::unique_ptr<Rpc>& call) {
    return call->has_ended() && !call->status().ok();
  };
  std::vector<std::unique_ptr<Rpc>> calls;
  for (const etcdserverpb::TxnRequest& request : requests) {
    if (is_paced && !calls.empty()) {
      AwaitRoundTrip(client);
      if (Clock::now() >= end || std::ranges::any_of(calls, has_failed)) break;
    }
    calls.push_back(client->Start(kTxn, client->Timeout()));
    calls.back()->Send(request, true);
    calls.back()->Flush();
  }
  return calls;
}

// Moves the operations into nested transactions of `group_size` each, and keeps their order.
void NestOperations(int group_size, etcdserverpb::TxnRequest* txn) {
  etcdserverpb::TxnRequest flat;
  flat.mutable_success()->Swap(txn->mutable_success());
  etcdserverpb::TxnRequest* group = nullptr;
  for (int i = 0; i < flat.success_size(); ++i) {
    if (i % group_size == 0) group = txn->add_success()->mutable_request_txn();
    group->add_success()->Swap(flat.mutable_success(i));
  }
}

}  // namespace

absl::Status Replicator::Run(const std::function<bool()>& may_continue) {
  leases_.ForgetEnsured();
  KW_RETURN_IF_ERROR(Reconcile());
  KW_RETURN_IF_ERROR(copy_->RemoveNotes({NoteKind::kTakeover}));  // It was canceled before its first write.
  RevisionStream stream(primary_, revision_ + 1);
  std::vector<Revision> revisions;
  std::span<const Revision> pending;
  for (Clock::time_point next_housekeeping = Clock::now();;) {
    if (Clock::now() >= next_housekeeping) {
      const int64_t before = revision_;
      KW_RETURN_IF_ERROR(Reconcile());
      if (revision_ < before) return absl::UnavailableError(copy_->name() + " was replaced by an older copy");
      KW_RETURN_IF_ERROR(leases_.Synchronize(/*revokes=*/true));
      KW_RETURN_IF_ERROR(MirrorCompaction());
      next_housekeeping = Clock::now() + kHousekeepingInterval;
    }
    if (!may_continue()) return absl::OkStatus();
    while (!pending.empty() && pending.front().number <= revision_) pending = pending.subspan(1);
    if (pending.empty()) {
      revisions.clear();
      const absl::Status status = stream.Receive(Clock::now() + std::chrono::milliseconds(100), &revisions);
      if (absl::IsOutOfRange(status)) {
        // The watch may have been behind the copy, or may have delivered some revisions first.
        const bool may_resume = stream.next_revision() != revision_ + 1;
        return may_resume ? absl::UnavailableError(status.message())
                          : ExplainOvertakenCopy(primary_, copy_, revision_);
      }
      KW_RETURN_IF_ERROR(status);
      pending = revisions;
      continue;
    }
    KW_ASSIGN_OR_RETURN(const auto has_progressed, ApplyTogether(pending));
    if (!has_progressed) KW_RETURN_IF_ERROR(ApplyAlone(pending.front()));
  }
}

// Revisions of the copy that this object has not seen arrive are either its own with a lost response, or foreign.
absl::Status Replicator::Reconcile() {
  KW_ASSIGN_OR_RETURN(const auto verified_revision, VerifyCopy(primary_, copy_, revision_));
  revision_ = verified_revision;
  return absl::OkStatus();
}

// The same compaction keeps the copy as small as the primary, and their hashes comparable.
absl::Status Replicator::MirrorCompaction() {
  KW_ASSIGN_OR_RETURN(const auto oldest,
                      primary_->FindOldestRevision(std::min(compacted_revision_, revision_), revision_));
  if (oldest <= compacted_revision_) return absl::OkStatus();
  // The history of a copy that cannot catch up may be needed to find foreign writes.
  KW_ASSIGN_OR_RETURN(const auto readable, primary_->FindOldestRevision(oldest, oldest + 1));
  if (readable != oldest) return absl::OkStatus();
  KW_RETURN_IF_ERROR(copy_->Compact(oldest));
  compacted_revision_ = oldest;
  return absl::OkStatus();
}

// Returns whether the first revision was applied. If not, ApplyAlone() finds the reason.
absl::StatusOr<bool> Replicator::ApplyTogether(std::span<const Revision> revisions) {
  std::vector<etcdserverpb::TxnRequest> requests;
  std::set<std::string_view> put_keys;
  const bool is_paced = pacer_.ShouldPace(Clock::now());
  const size_t count = std::min(is_paced ? kPacedBatchMax : window_, revisions.size());
  for (const Revision& revision : revisions.first(count)) {
    if (!MayGoWith(revision.events, &put_keys)) break;
    absl::StatusOr<etcdserverpb::TxnRequest> request = MakeTransaction(revision);
    if (!request.ok()) break;
    RefuseTooEarly(revision, &*request);
    requests.push_back(*std::move(request));
  }
  Client& client = copy_->client();
  KW_RETURN_IF_ERROR(copy_->PrepareChange());
  const Clock::time_point start = Clock::now();
  const std::vector<std::unique_ptr<Rpc>> calls = SendTransactions(&client, requests, is_paced);
  size_t applied = 0;
  bool is_displaced = false;
  // Every call is awaited, so that none arrives after a later batch.
  for (size_t i = 0; i < calls.size(); ++i) {
    etcdserverpb::TxnResponse response;
    if (!calls[i]->Receive(&response)) (void)client.Keep(calls[i]->status());
    if (!response.succeeded()) continue;
    is_displaced = is_displaced || response.header().revision() != revisions[i].number;
    if (applied == i && !is_displaced) revision_ = revisions[applied++].number;
  }
  // A small batch shows only that the copy keeps up, and not how fast it could be.
  if (requests.size() >= kWindowMin) pacer_.RecordBatch(is_paced, calls.size(), applied, start, Clock::now());
  if (is_displaced) KW_RETURN_IF_ERROR(Reconcile());
  if (!is_paced && (applied < calls.size() || applied == window_)) {
    window_ = std::clamp(2 * applied, kWindowMin, kWindowMax);
  }
  return applied > 0;
}

absl::Status Replicator::ApplyAlone(const Revision& revision) {
  KW_RETURN_IF_ERROR(Reconcile());
  if (revision_ >= revision.number) return absl::OkStatus();
  if (revision_ + 1 < revision.number) return absl::UnavailableError(copy_->name() + " has lost revisions");
  leases_.ForgetEnsured();
  const absl::StatusOr<int64_t> result = SendAlone(revision);
  if (absl::IsFailedPrecondition(result.status())) {
    return absl::FailedPreconditionError(
        absl::StrCat(result.status().message(), ": revision ", revision.number, " changes ",
                     revision.events.size(), " keys. If that exceeds a limit or the quota of ", copy_->name(),
                     ", raise it with `keywayctl settings set`, or with etcd's flags"));
  }
  KW_RETURN_IF_ERROR(result.status());
  if (*result == revision.number) {
    revision_ = revision.number;
    return absl::OkStatus();
  }
  KW_RETURN_IF_ERROR(Reconcile());
  if (revision_ >= revision.number) return absl::OkStatus();
  // The transaction's conditions hold on every true copy, so an older difference must have gone unnoticed.
  revision_ = 0;
  return absl::UnavailableError(absl::StrCat(copy_->name(), " refused revision ", revision.number));
}

// Returns the revision that the change got on the copy, or 0 if its conditions did not hold.
absl::StatusOr<int64_t> Replicator::SendAlone(const Revision& revision) {
  KW_ASSIGN_OR_RETURN(const auto lease, FindEndedLease(revision.events));
  if (lease != 0) {
    etcdserverpb::LeaseRevokeRequest request;
    etcdserverpb::LeaseRevokeResponse response;
    request.set_id(lease);
    KW_RETURN_IF_ERROR(copy_->Call(kLeaseRevoke, request, &response));
    return response.header().revision();
  }
  KW_ASSIGN_OR_RETURN(const auto request, MakeTransaction(revision));
  etcdserverpb::TxnResponse response;
  KW_RETURN_IF_ERROR(copy_->Call(kTxn, request, &response));
  return response.succeeded() ? response.header().revision() : 0;
}

// More scattered deletions than a transaction holds come from the end of a lease. Returns that lease, or 0.
absl::StatusOr<int64_t> Replicator::FindEndedLease(const Events& events) {
  if (events.size() <= kOpsMax) return 0;
  etcdserverpb::RangeRequest request;
  etcdserverpb::RangeResponse first;
  request.set_key(events.front().kv().key());
  KW_RETURN_IF_ERROR(copy_->Call(kRange, request, &first));
  if (first.kvs().empty() || first.kvs(0).lease() == 0) return 0;
  KW_ASSIGN_OR_RETURN(const auto lease, copy_->ReadLease(first.kvs(0).lease(), /*with_keys=*/true));
  const std::set<std::string_view> keys(lease.keys().begin(), lease.keys().end());
  const bool is_same = std::ranges::equal(events, keys, [](const mvccpb::Event& event, std::string_view key) {
    return event.type() == mvccpb::Event::DELETE && event.kv().key() == key;
  });
  return is_same ? first.kvs(0).lease() : 0;
}

absl::StatusOr<etcdserverpb::TxnRequest> Replicator::MakeTransaction(const Revision& revision) {
  const Events& events = revision.events;
  etcdserverpb::TxnRequest txn;
  RefuseTwice(revision, &txn);
  std::set<std::string_view> keys;
  for (const mvccpb::Event& event : events) keys.insert(event.kv().key());
  for (size_t i = 0; i < events.size();) {
    const mvccpb::KeyValue& pair = events[i].kv();
    if (events[i].type() == mvccpb::Event::DELETE) {
      KW_ASSIGN_OR_RETURN(const auto count, CountRangeDeletion(events, i));
      etcdserverpb::DeleteRangeRequest* const deletion = txn.add_success()->mutable_request_delete_range();
      deletion->set_key(pair.key());
      if (count > 1) deletion->set_range_end(events[i + count - 1].kv().key() + '\0');
      i += count;
      continue;
    }
    KW_RETURN_IF_ERROR(leases_.Ensure(pair.lease()));
    etcdserverpb::PutRequest* const put = txn.add_success()->mutable_request_put();
    put->set_key(pair.key());
    put->set_value(pair.value());
    put->set_lease(pair.lease());
    ++i;
  }
  const bool repeats_key = keys.size() < events.size();
  // Only separate nested transactions may put and delete the same key.
  if (repeats_key) NestOperations(1, &txn);
  // The limit applies to the sum of the operation counts along each path of the nesting.
  if (!repeats_key && txn.success_size() <= kOpsMax) return txn;
  while (txn.success_size() > kNestedOpsMax) NestOperations(kNestedOpsMax, &txn);
  return txn;
}

// Returns how many deletions from `first` on become one operation. Ranges are used only if single keys would not fit.
absl::StatusOr<size_t> Replicator::CountRangeDeletion(const Events& events, size_t first) {
  size_t count = 1;
  if (events.size() <= kOpsMax) return count;
  size_t end = first + 1;
  while (end < events.size() && events[end].type() == mvccpb::Event::DELETE &&
         events[end - 1].kv().key() < events[end].kv().key()) {
    ++end;
  }
  // Two ranges may follow each other, so the count doubles until it is too high, and then the gap is halved.
  size_t too_many = end - first + 1;
  for (bool grows = true; too_many - count > 1;) {
    const size_t candidate = grows ? std::min(count * 2, too_many - 1) : (count + too_many) / 2;
    KW_ASSIGN_OR_RETURN(const auto is_range, IsWholeRange(events, first, candidate));
    (is_range ? count : too_many) = candidate;
    grows = grows && is_range;
  }
  return count;
}

// Returns whether no other key lies between these deletions, neither on the copy nor among the revision's puts.
absl::StatusOr<bool> Replicator::IsWholeRange(const Events& events, size_t first, size_t count) {
  const std::string& low = events[first].kv().key();
  const std::string& high = events[first + count - 1].kv().key();
  int64_t deleted_earlier = 0;
  for (size_t i = 0; i < events.size(); ++i) {
    const bool is_between = low <= events[i].kv().key() && events[i].kv().key() <= high;
    if (is_between && events[i].type() != mvccpb::Event::DELETE) return false;
    deleted_earlier += is_between && i < first ? 1 : 0;
  }
  etcdserverpb::RangeRequest request;
  etcdserverpb::RangeResponse response;
  request.set_key(low);
  request.set_range_end(high + '\0');
  request.set_count_only(true);
  KW_RETURN_IF_ERROR(copy_->Call(kRange, request, &response));
  return response.count() - deleted_earlier == static_cast<int64_t>(count);
}

}  // namespace keyway::ctl::migrate
