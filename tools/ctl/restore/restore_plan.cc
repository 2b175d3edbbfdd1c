// SPDX-License-Identifier: Apache-2.0
#include "restore/restore_plan.h"

#include <algorithm>
#include <utility>

#include "output/quoting.h"
#include "rewind/key_pages.h"

namespace keyway::ctl {
namespace {

// Unlike ReadPrefixRules(), it does not take a failure for an empty list.
Fault ReadClosedPrefixes(Client* client, PrefixRules* rules) {
  const int code =
      CallThroughOutage(client, kListClosedPrefixes, keywaypb::ListClosedPrefixesRequest(), rules);
  rules->clear_header();
  return {code, code == kOk ? "" : client->ErrorWithSilentMembers()};
}

}  // namespace

Fault RestorePlan::Compare(const RestoreStatus& status) {
  // Only the cluster that granted a lock can know of its release.
  scope_ = {
      .mode = RewindScope::Mode::kRestore,
      .returns_locks = status.testimony.has_value() || !IsDescendant(status.history, source_->FindHistory())};
  if (Fault fault = ReadClosedPrefixes(client_, &scope_.closed_prefixes); fault.code != kOk) return fault;
  compared_ = RewindPlan();
  compared_revision_ = status.revision;
  watch_.reset();
  if (!status.is_started() && !status.testimony.has_value())
    watch_.emplace(client_, "", status.revision + 1, /*includes_puts=*/true);
  BackupKeys& keys = source_->keys();
  keys.Restart();
  const auto read = [&keys](mvccpb::KeyValue* out) {
    if (!keys.ReadNext(out)) out->Clear();
    return Fault{keys.error().empty() ? kOk : kError, keys.error()};
  };
  if (Fault fault = PlanRewind(client_, scope_, read, &compared_); fault.code != kOk) return fault;
  longest_lease_ttl_s_ = 0;
  return compared_.changes.ForEach([this](const KeyChange& change) {
    const int64_t ttl_s = change.head.lease == 0 ? 0 : source_->FindLeaseTtl(change.head.lease);
    longest_lease_ttl_s_ = std::max(longest_lease_ttl_s_, static_cast<uint64_t>(ttl_s));
    return Fault{};
  });
}

Fault RestorePlan::CatchUp(const RestoreStatus& status) {
  PrefixRules closed;
  if (Fault fault = ReadClosedPrefixes(client_, &closed); fault.code != kOk) return fault;
  if (closed.SerializeAsString() != scope_.closed_prefixes.SerializeAsString()) return Compare(status);
  if (status.revision == compared_revision_) return {};
  if (!watch_.has_value() || status.is_started()) return Compare(status);
  RetryPolicy policy = MakeOutagePolicy();
  const int code = client_->Retry(&policy, [&] { return watch_->CatchUp(status.revision); });
  if (code == kInterrupted) return {code, "interrupted"};
  return code == kOk ? Fault{} : Compare(status);
}

// The watch keeps no values, so a key that has changed is written even if it has changed back.
Fault RestorePlan::PlanLateChanges(RewindPlan* late) {
  if (!watch_.has_value()) return {};
  mvccpb::KeyValue earlier;
  mvccpb::KeyValue current;
  for (const auto& [key, change] : watch_->changes()) {
    const bool has_earlier = source_->keys().Find(key, &earlier);
    if (!source_->keys().error().empty()) return {kError, source_->keys().error()};
    if (!has_earlier && change.is_deletion) continue;
    current.set_key(key);
    current.set_lease(change.lease);
    Fault fault = PlanRestoredKey(scope_, has_earlier ? &earlier : nullptr,
                                  change.is_deletion ? nullptr : &current, late);
    if (fault.code != kOk) return fault;
  }
  return {};
}

Fault RestorePlan::FillValue(KeyChange* change, int64_t* lease_ttl_s) {
  if (change->head.kind == KeyChange::kDelete) return {};
  mvccpb::KeyValue earlier;
  if (!source_->keys().Find(change->key, &earlier))
    return {kError, "cannot read " + QuoteForTerminal(change->key) +
                        " from the backup again: " + source_->keys().error()};
  change->value = std::move(*earlier.mutable_value());
  if (change->head.lease != 0) *lease_ttl_s = source_->FindLeaseTtl(change->head.lease);
  return {};
}

Fault RestorePlan::Write(RestoreRun* run) {
  RewindPlan late;
  Fault fault = PlanLateChanges(&late);
  if (fault.code != kOk) return fault;
  fault = run->Write(compared_.changes, [this](KeyChange* change, int64_t* lease_ttl_s, bool* is_wanted) {
    *is_wanted = !watch_.has_value() || !watch_->changes().contains(change->key);
    return *is_wanted ? FillValue(change, lease_ttl_s) : Fault{};
  });
  if (fault.code != kOk) return fault;
  return run->Write(late.changes, [this](KeyChange* change, int64_t* lease_ttl_s, bool*) {
    return FillValue(change, lease_ttl_s);
  });
}

// No lease has ended since the start, so none needs a TTL.
Fault WriteEarlierKeys(Client* client, RestoreRun* run) {
  KeyPages pages(client, "", run->status().progress.value_or(restore::Progress()).start_revision,
                 /*keys_only=*/false);
  RewindPlan plan;
  const Fault fault = PlanRewind(
      client, {.mode = RewindScope::Mode::kAbort, .returns_locks = true},
      [&pages](mvccpb::KeyValue* out) { return pages.ReadNext(out); }, &plan);
  return fault.code != kOk ? fault
                           : run->Write(plan.changes, [](KeyChange*, int64_t*, bool*) { return Fault{}; });
}

}  // namespace keyway::ctl
