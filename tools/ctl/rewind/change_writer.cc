// SPDX-License-Identifier: Apache-2.0
#include "rewind/change_writer.h"

#include <algorithm>
#include <chrono>
#include <cstdio>
#include <functional>
#include <optional>
#include <span>
#include <string>
#include <utility>

#include "client/guarded_call.h"
#include "client/session.h"
#include "output/progress.h"
#include "output/quoting.h"
#include "prefix/closed_prefixes.h"
#include "rewind/batches.h"
#include "rewind/key_pages.h"

namespace keyway::ctl {
namespace {

// Both are well below the server's default limits. A transaction that exceeds lower limits is split.
constexpr BatchLimits kRewindBatchLimits = {.keys_max = 100, .bytes_max = 256U << 10};

etcdserverpb::TxnRequest MakeGuardedTxn(std::span<const KeyChange> changes) {
  etcdserverpb::TxnRequest txn;
  for (const KeyChange& change : changes) {
    etcdserverpb::Compare* const guard = txn.add_compare();
    guard->set_key(change.key);
    guard->set_target(etcdserverpb::Compare::MOD);
    guard->set_result(etcdserverpb::Compare::EQUAL);
    guard->set_mod_revision(change.head.mod_revision);
    if (change.head.kind == KeyChange::kDelete) {
      txn.add_success()->mutable_request_delete_range()->set_key(change.key);
      continue;
    }
    etcdserverpb::PutRequest* const put = txn.add_success()->mutable_request_put();
    put->set_key(change.key);
    put->set_value(change.value);
    put->set_lease(change.head.lease);
  }
  return txn;
}

bool IsCreation(const KeyChange& change) { return change.head.kind == KeyChange::kCreate; }

bool IsInClosedPrefix(const KeyChange& change, const RewindResult& result) {
  return std::ranges::any_of(result.closed_prefixes,
                             [&](const std::string& prefix) { return change.key.starts_with(prefix); });
}

class ChangeWriter {
 public:
  // `maybe_deletions` is null if the plan creates no key.
  ChangeWriter(Client* client, bool detaches_leases, ChangeWatch* maybe_deletions, RewindResult* result)
      : client_(client),
        detaches_leases_(detaches_leases),
        maybe_deletions_(maybe_deletions),
        result_(result) {}

  Fault WriteAll(const ChangeList& changes) {
    return SendInBatches(client_, changes, kRewindBatchLimits, &progress_,
                         std::bind_front(&ChangeWriter::Write, this));
  }

 private:
  // The guards make it safe to send a transaction again after an unknown outcome.
  Fault Write(std::span<KeyChange> changes) {
    // The keys are in order, so those of a closed prefix that has just been found are at the front.
    while (!changes.empty() && IsInClosedPrefix(changes.front(), *result_)) changes = changes.subspan(1);
    if (changes.empty()) return {};
    etcdserverpb::TxnResponse response;
    int code = client_->SleepUntil(std::chrono::steady_clock::now());  // This only checks for a signal.
    if (code == kOk) code = SendTxn(changes, &response);
    if (code == kOk && response.succeeded()) return VerifyWritten(changes, response.header().revision());
    if (code == kInterrupted || IsHistoryLost() ||
        (code != kOk && ClassifyFailure(client_->status()) != FailureKind::kFinal)) {
      return ExplainFailure(code, changes.front());
    }
    // The transaction had no effect. Halving it finds the responsible keys, or gets below a limit.
    if (changes.size() > 1) {
      const Fault fault = Write(changes.first(changes.size() / 2));
      return fault.code != kOk ? fault : Write(changes.subspan(changes.size() / 2));
    }
    KeyChange& change = changes.front();
    if (code == kOk) return CheckConflict(change);
    if (IsClosedPrefixRefusal(client_->status())) {
      Fault fault = SkipClosedPrefix(change, ExplainFailure(code, change));
      // If the key is open, its lease has only closed keys. Such a lease accepts no other key, and counts as ended.
      if (fault.code == kOk || change.head.lease == 0) return fault;
    } else if (client_->status().detail() != KW_DETAIL_LEASE_NOT_FOUND || change.head.lease == 0) {
      return ExplainFailure(code, change);
    }
    ++result_->ended_leases;
    ReportKey(change, detaches_leases_ ? "is written without its lease, which has just ended"
                                       : "was skipped, because its lease has just ended");
    change.head.lease = 0;
    if (detaches_leases_) return Write(changes);
    result_->unwritten_keys.insert(change.key);
    return {};
  }

  // No comparison can show that a missing key was written and deleted again, so each attempt to create keys checks the
  // history first. If that finds such a key, the result is that of a failed comparison.
  int SendTxn(std::span<const KeyChange> changes, etcdserverpb::TxnResponse* response) {
    const etcdserverpb::TxnRequest txn = MakeGuardedTxn(changes);
    if (std::ranges::none_of(changes, IsCreation)) return CallThroughOutage(client_, kTxn, txn, response);
    RetryPolicy policy = MakeOutagePolicy();
    return client_->Retry(&policy, [&]() -> int {
      std::optional<RpcStatus> withdrawal;
      const int code = CallGuarded(client_, kTxn, txn, response, client_->context().command_timeout, [&] {
        const auto was_deleted = [this](const KeyChange& change) { return WasDeleted(change); };
        if (const int check = ReadLatestDeletions(changes.front().key); check != kOk) {
          withdrawal = client_->status();
        } else if (std::ranges::any_of(changes, was_deleted)) {
          withdrawal = RpcStatus{};
        }
        return !withdrawal.has_value();
      });
      if (code != kOk && client_->SleepUntil(std::chrono::steady_clock::now()) != kOk) return kInterrupted;
      return withdrawal.has_value() ? client_->Keep(*withdrawal) : code;
    });
  }

  int ReadLatestDeletions(const std::string& readable_key) {
    etcdserverpb::RangeRequest request;
    request.set_key(readable_key);
    request.set_count_only(true);
    etcdserverpb::RangeResponse now;
    const int code = client_->Call(kRange, request, &now);
    return code != kOk ? code : maybe_deletions_->CatchUp(now.header().revision());
  }

  // Returns whether the change creates a key that another client has deleted since the plan found it absent.
  [[nodiscard]] bool WasDeleted(const KeyChange& change) const {
    return IsCreation(change) && maybe_deletions_->FindLastDeletion(change.key) > change.head.seen_revision;
  }

  [[nodiscard]] bool IsHistoryLost() const {
    return maybe_deletions_ != nullptr && maybe_deletions_->is_compacted();
  }

  // Counts the changes that were written at `revision`. A deletion can still fall between the check of the history and the
  // commit. Such a key is deleted again, unless it has been written since.
  Fault VerifyWritten(std::span<const KeyChange> changes, int64_t revision) {
    for (const KeyChange& change : changes) ++result_->written[change.head.kind];
    if (maybe_deletions_ == nullptr) return {};
    RetryPolicy policy = MakeOutagePolicy();
    int code = client_->Retry(&policy, [&] { return maybe_deletions_->CatchUp(revision, revision); });
    if (code != kOk) return ExplainFailure(code, changes.front());
    for (const KeyChange& change : changes) {
      if (!WasDeleted(change) || maybe_deletions_->FindLastDeletion(change.key) > revision) continue;
      const KeyChange removal = {{.mod_revision = revision, .kind = KeyChange::kDelete}, change.key, ""};
      etcdserverpb::TxnResponse ignored;
      code = CallThroughOutage(client_, kTxn, MakeGuardedTxn({&removal, 1}), &ignored);
      if (code != kOk) return ExplainFailure(code, change);
      --result_->written[change.head.kind];
      ReportConflict(change);
    }
    return {};
  }

  // Finds the closed prefix that has refused the change. Returns `refusal` if there is none any more.
  Fault SkipClosedPrefix(const KeyChange& change, Fault refusal) {
    for (size_t at = change.key.find('/'); at != std::string::npos; at = change.key.find('/', at + 1)) {
      const std::string prefix = change.key.substr(0, at + 1);
      if (!IsInsideClosedPrefix(client_, prefix, PrefixEnd(prefix))) continue;
      result_->closed_prefixes.insert(prefix);
      progress_.Hide();
      std::fprintf(stderr, "Warning: the closed prefix %s is left alone.\n",
                   QuoteForTerminal(prefix).c_str());
      return {};
    }
    return refusal;
  }

  // A key that is already as planned was written by an attempt whose response was lost, or by another rewind.
  Fault CheckConflict(const KeyChange& change) {
    etcdserverpb::RangeRequest request;
    request.set_key(change.key);
    etcdserverpb::RangeResponse found;
    if (const int code = CallThroughOutage(client_, kRange, request, &found); code != kOk) {
      return ExplainFailure(code, change);
    }
    const bool is_as_planned = change.head.kind == KeyChange::kDelete
                                   ? found.kvs().empty()
                                   : !found.kvs().empty() && found.kvs(0).value() == change.value &&
                                         found.kvs(0).lease() == change.head.lease;
    if (is_as_planned && !WasDeleted(change)) {
      ++result_->written[change.head.kind];
    } else {
      ReportConflict(change);
    }
    return {};
  }

  void ReportConflict(const KeyChange& change) {
    ++result_->conflicts;
    result_->unwritten_keys.insert(change.key);
    ReportKey(change, "was left alone, because another client changed it after the preview");
  }

  void ReportKey(const KeyChange& change, const char* text) {
    progress_.Hide();
    std::fprintf(stderr, "Warning: %s %s.\n", QuoteForTerminal(change.key).c_str(), text);
  }

  [[nodiscard]] Fault ExplainFailure(int code, const KeyChange& change) const {
    if (code == kInterrupted) return {code, "interrupted"};
    if (IsHistoryLost()) {
      return {kError,
              "the history since the preview has been compacted, so the rewind cannot tell which keys other "
              "clients have deleted meanwhile"};
    }
    Fault fault = {code,
                   "cannot write " + QuoteForTerminal(change.key) + ": " + client_->ErrorWithSilentMembers()};
    if (client_->status().detail() == KW_DETAIL_NO_SPACE) {
      fault.text +=
          ". Raise limits.quota_bytes with `keywayctl settings set`, and run `keywayctl alarm disarm`";
    }
    return fault;
  }

  Client* const client_;
  const bool detaches_leases_;
  ChangeWatch* const maybe_deletions_;
  RewindResult* const result_;
  Progress progress_{ProgressUnit::kKeys};
};

}  // namespace

Fault WriteChanges(Client* client, const ChangeList& changes, bool detaches_leases, ChangeWatch* deletions,
                   RewindResult* result) {
  const Interrupts interrupts;
  client->WakeAt(interrupts.descriptor());
  ChangeWriter writer(client, detaches_leases,
                      changes.counts()[KeyChange::kCreate] == 0 ? nullptr : deletions, result);
  Fault fault = writer.WriteAll(changes);
  client->WakeAt(-1);
  return fault;
}

Fault FindVanishedKeys(Client* client, const std::string& prefix, const ChangeList& changes,
                       RewindResult* result) {
  KeyPages pages(client, prefix, 0, /*keys_only=*/true);
  mvccpb::KeyValue current;
  if (Fault fault = pages.ReadNext(&current); fault.code != kOk) return fault;
  return changes.ForEach([&](const KeyChange& change) {
    const bool is_put = change.head.kind == KeyChange::kCreate || change.head.kind == KeyChange::kChange;
    if (!is_put || result->unwritten_keys.contains(change.key) || IsInClosedPrefix(change, *result))
      return Fault{};
    while (!current.key().empty() && current.key() < change.key) {
      if (Fault fault = pages.ReadNext(&current); fault.code != kOk) return fault;
    }
    if (current.key() != change.key) {
      ++result->vanished;
      std::fprintf(stderr, "Warning: %s was restored, but has been deleted again.\n",
                   QuoteForTerminal(change.key).c_str());
    }
    return Fault{};
  });
}

}  // namespace keyway::ctl
