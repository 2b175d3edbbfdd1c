// SPDX-License-Identifier: Apache-2.0
#include "reply_copy.h"

#include <deque>
#include <vector>

namespace keyway::check {
namespace {

// Counts what a copy takes. Arrays are copied, since their elements are written to.
class Measure {
 public:
  template <typename T>
  T* Array(const T* from, size_t count) {
    if (from == nullptr) return nullptr;
    bytes_ += PoisonedCopy::RoundUp(count * sizeof(T));
    arrays_.emplace_back(count * sizeof(T) + 1);
    if (count != 0) std::memcpy(arrays_.back().data(), from, count * sizeof(T));
    return reinterpret_cast<T*>(arrays_.back().data());
  }
  kw_slice Slice(kw_slice from) {
    if (from.ptr != nullptr) bytes_ += PoisonedCopy::RoundUp(from.len);
    return from;
  }
  size_t bytes() const { return bytes_; }

 private:
  size_t bytes_ = 0;
  std::deque<std::vector<char>> arrays_;
};

template <typename To>
const kw_slice* Slices(To* to, const kw_slice* from, size_t count) {
  kw_slice* slices = to->Array(from, count);
  for (size_t i = 0; i < count; ++i) slices[i] = to->Slice(from[i]);
  return slices;
}

template <typename To>
const kw_op_result* Results(To* to, const kw_op_result* from, size_t count) {
  kw_op_result* results = to->Array(from, count);
  for (size_t i = 0; i < count; ++i) {
    results[i].records = Slices(to, from[i].records, from[i].record_count);
    results[i].nested = Results(to, from[i].nested, from[i].nested_count);
  }
  return results;
}

// Copies an array of structs, and the bytes of each element's slices that `fields` points to.
template <typename To, typename T, typename... Fields>
T* CopyStructs(To* to, const T* from, size_t count, Fields... fields) {
  T* items = to->Array(from, count);
  for (size_t i = 0; i < count; ++i) {
    for (const auto field : {fields...}) items[i].*field = to->Slice(from[i].*field);
  }
  return items;
}

template <typename To>
const kw_quota* CopyQuotas(To* to, const kw_quota* from, size_t count) {
  kw_quota* quotas = to->Array(from, count);
  for (size_t i = 0; i < count; ++i) {
    quotas[i].usage.prefix = to->Slice(from[i].usage.prefix);
    quotas[i].children = CopyStructs(to, from[i].children, from[i].child_count, &kw_prefix_usage::prefix);
  }
  return quotas;
}

template <typename To>
const kw_reload_info* CopyReloadInfo(To* to, const kw_reload_info& from) {
  kw_reload_info* info = to->Array(&from, 1);
  info->applied = Slices(to, from.applied, from.applied_count);
  info->needs_restart = Slices(to, from.needs_restart, from.needs_restart_count);
  info->warnings = Slices(to, from.warnings, from.warning_count);
  return info;
}

template <typename To>
const kw_snapshot* Snapshot(To* to, const kw_snapshot& from) {
  kw_snapshot* snapshot = to->Array(&from, 1);
  snapshot->leases = to->Array(from.leases, from.lease_count);
  snapshot->records = CopyStructs(to, from.records, from.record_count, &kw_snapshot_record::record);
  snapshot->incarnations = to->Array(from.incarnations, from.incarnation_count);
  snapshot->history = to->Slice(from.history);
  kw_snapshot_user* users = to->Array(from.users, from.user_count);
  for (size_t i = 0; i < from.user_count; ++i) {
    users[i].name = to->Slice(from.users[i].name);
    users[i].secret = to->Slice(from.users[i].secret);
    users[i].roles = Slices(to, from.users[i].roles, from.users[i].role_count);
  }
  snapshot->users = users;
  kw_snapshot_role* roles = to->Array(from.roles, from.role_count);
  for (size_t i = 0; i < from.role_count; ++i) {
    roles[i].name = to->Slice(from.roles[i].name);
    roles[i].permissions = CopyStructs(to, from.roles[i].permissions, from.roles[i].permission_count,
                                       &kw_permission::key, &kw_permission::end);
  }
  snapshot->roles = roles;
  snapshot->rules = CopyStructs(to, from.rules, from.rule_count, &kw_rule::name, &kw_rule::value);
  return snapshot;
}

template <typename To>
const kw_versions* CopyVersions(To* to, const kw_versions& from) {
  kw_versions* versions = to->Array(&from, 1);
  versions->members = CopyStructs(to, from.members, from.member_count, &kw_member_version::name);
  versions->features = CopyStructs(to, from.features, from.feature_count, &kw_feature::name);
  return versions;
}

template <typename To>
const kw_listing* CopyListing(To* to, const kw_listing& from) {
  kw_listing* listing = to->Array(&from, 1);
  listing->entries = CopyStructs(to, from.entries, from.entry_count, &kw_key_entry::key);
  listing->next = to->Slice(from.next);
  return listing;
}

template <typename To>
void CopySites(To* to, const kw_reply& from, kw_reply* reply) {
  if (from.member_sites == nullptr) return;
  reply->member_sites = CopyStructs(to, from.member_sites, from.member_count, &kw_member_site::site);
  reply->primary_site = to->Slice(from.primary_site);
}

template <typename To>
kw_reply* Copy(To* to, const kw_reply& from) {
  kw_reply* reply = to->Array(&from, 1);
  reply->results = Results(to, from.results, from.result_count);
  kw_member* members = to->Array(from.members, from.member_count);
  for (size_t i = 0; i < from.member_count; ++i) {
    members[i].name = to->Slice(from.members[i].name);
    members[i].peer_urls = Slices(to, from.members[i].peer_urls, from.members[i].peer_url_count);
    members[i].client_urls = Slices(to, from.members[i].client_urls, from.members[i].client_url_count);
  }
  reply->members = members;
  CopySites(to, from, reply);
  if (from.lease != nullptr) {
    kw_lease_info* lease = to->Array(from.lease, 1);
    lease->keys = Slices(to, from.lease->keys, from.lease->key_count);
    lease->ids = to->Array(from.lease->ids, from.lease->id_count);
    reply->lease = lease;
  }
  if (from.status != nullptr) {
    kw_status* status = to->Array(from.status, 1);
    status->errors = Slices(to, from.status->errors, from.status->error_count);
    status->downgrade = to->Slice(from.status->downgrade);
    status->history = to->Slice(from.status->history);
    reply->status = status;
  }
  if (from.hash != nullptr) reply->hash = to->Array(from.hash, 1);
  if (from.snapshot != nullptr) reply->snapshot = Snapshot(to, *from.snapshot);
  reply->alarms = to->Array(from.alarms, from.alarm_count);
  if (from.auth != nullptr) {
    kw_auth_info* auth = to->Array(from.auth, 1);
    auth->names = Slices(to, from.auth->names, from.auth->name_count);
    auth->permissions = CopyStructs(to, from.auth->permissions, from.auth->permission_count,
                                    &kw_permission::key, &kw_permission::end);
    auth->secret = to->Slice(from.auth->secret);
    auth->token_key = to->Slice(from.auth->token_key);
    auth->caller_name = to->Slice(from.auth->caller_name);
    reply->auth = auth;
  }
  if (from.versions != nullptr) reply->versions = CopyVersions(to, *from.versions);
  if (from.listing != nullptr) reply->listing = CopyListing(to, *from.listing);
  if (from.reports != nullptr) {
    reply->reports = CopyStructs(to, from.reports, from.member_count, &kw_member_report::json);
  }
  reply->rules = CopyStructs(to, from.rules, from.rule_count, &kw_rule::name, &kw_rule::value);
  reply->quotas = CopyQuotas(to, from.quotas, from.quota_count);
  if (from.reload != nullptr) reply->reload = CopyReloadInfo(to, *from.reload);
  if (from.failover != nullptr) {
    kw_failover_info* failover = to->Array(from.failover, 1);
    failover->reachable = to->Array(from.failover->reachable, from.failover->reachable_count);
    reply->failover = failover;
  }
  if (from.times != nullptr) {
    kw_revision_times* times = to->Array(from.times, 1);
    times->entries = to->Array(from.times->entries, from.times->entry_count);
    reply->times = times;
  }
  return reply;
}

}  // namespace

PoisonedCopy CopyReply(const Subject& subject, const Function& function, const kw_reply& reply,
                       kw_reply** out) {
  Measure measure;
  Copy(&measure, reply);
  PoisonedCopy copy(subject, function, measure.bytes());
  *out = Copy(&copy, reply);
  return copy;
}

}  // namespace keyway::check
