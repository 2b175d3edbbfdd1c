// SPDX-License-Identifier: Apache-2.0
#include "kernel/lease/lease_table.h"

#include <algorithm>
#include <limits>

#include "kernel/base/check.h"

namespace keyway {
namespace {

constexpr int64_t kNever = std::numeric_limits<int64_t>::max();
constexpr int64_t kCheckpointsPerTtl = 8;

}  // namespace

// ---- replicated ----

Outcome LeaseTable::Grant(int64_t id, int64_t ttl_s, int64_t now_ms) {
  expected_.erase(id);
  if (ttl_s < 0 || ttl_s > kLeaseTtlMaxSeconds) return Failure(KW_DETAIL_LEASE_TTL_TOO_LARGE);
  auto [at, inserted] = leases_.try_emplace(id);
  if (!inserted) return Failure(KW_DETAIL_LEASE_EXISTS);
  Lease& lease = at->second;
  lease.ttl_s = static_cast<uint64_t>(ttl_s);
  if (primary_) {
    PutByTime(id, &lease, now_ms - paused_ms_ + ttl_s * 1000);
  } else {
    PutByTtl(id, &lease);
  }
  for (LeaseIdReader* reader : id_readers_) reader->OnAdd(id);
  return {};
}

void LeaseTable::Forget(int64_t id) {
  if (auto at = leases_.find(id); at != leases_.end()) {
    TakeOut(id, at->second);
    leases_.erase(at);
    checkpoints_.erase(id);
    coming_.erase(id);
    for (LeaseIdReader* reader : id_readers_) reader->OnRemove(id);
  }
}

void LeaseTable::Attach(int64_t id, std::string_view key) {
  for (LeaseKeyReader* reader : key_readers_) {
    if (reader->lease() == id) reader->OnAdd(std::string(key));
  }
}

void LeaseTable::Detach(int64_t id, std::string_view key) {
  for (LeaseKeyReader* reader : key_readers_) {
    if (reader->lease() == id) reader->OnRemove(std::string(key));
  }
}

int64_t LeaseTable::GrantedTtl(int64_t id) const {
  const auto at = leases_.find(id);
  return at == leases_.end() ? 0 : static_cast<int64_t>(at->second.ttl_s);
}

std::vector<int64_t> LeaseTable::Ids() const {
  std::vector<int64_t> ids;
  ids.reserve(leases_.size());
  for (const auto& [id, lease] : leases_) ids.push_back(id);
  return ids;
}

void LeaseTable::Restore(int64_t id, int64_t ttl_s, int64_t checkpoint_s) {
  KW_CHECK(!primary_);
  auto [at, inserted] = leases_.try_emplace(id);
  if (!inserted) TakeOut(id, at->second);
  // What Grant() refuses can only be damage, which the digest of the state shows.
  at->second.ttl_s = static_cast<uint64_t>(std::clamp<int64_t>(ttl_s, 0, kLeaseTtlMaxSeconds));
  PutByTtl(id, &at->second);
  SetCheckpoint(id, std::clamp<int64_t>(checkpoint_s, 0, GrantedTtl(id)));
}

int64_t LeaseTable::Checkpoint(int64_t id) const {
  const auto at = checkpoints_.find(id);
  return at == checkpoints_.end() ? 0 : at->second;
}

std::vector<int64_t> LeaseTable::ListCheckpointed() const {
  std::vector<int64_t> ids;
  for (const auto& [id, left_s] : checkpoints_) ids.push_back(id);
  return ids;
}

void LeaseTable::SetCheckpoint(int64_t id, int64_t left_s) {
  const auto at = leases_.find(id);
  if (at == leases_.end()) return;
  Lease& lease = at->second;
  const bool is_by_ttl = lease.leadership == 0;
  if (is_by_ttl) TakeOut(id, lease);
  if (left_s == 0) {
    checkpoints_.erase(id);
  } else {
    checkpoints_[id] = left_s;
    coming_.erase(id);
  }
  if (is_by_ttl) PutByTtl(id, &lease);
}

bool LeaseTable::IsEnded(int64_t id) const {
  const auto at = leases_.find(id);
  return at != leases_.end() && at->second.is_ended != 0;
}

void LeaseTable::End(int64_t id) {
  if (const auto at = leases_.find(id); at != leases_.end()) at->second.is_ended = 1;
}

// ---- leader only ----

void LeaseTable::Promote(int64_t now_ms, int64_t extend_ms) {
  primary_ = true;
  expected_.clear();
  coming_.clear();
  RestartClocks(now_ms + extend_ms);
}

void LeaseTable::RestartClocks(int64_t now_ms) {
  promoted_ms_ = now_ms - paused_ms_;
  leadership_ = (leadership_ + 1) % (uint64_t{1} << 28);
  if (leadership_ == 0) leadership_ = 1;
}

int64_t LeaseTable::SincePromotionMs(int64_t left_s) const { return promoted_ms_ + left_s * 1000; }

int64_t LeaseTable::LeftForNewLeader(int64_t id, const Lease& lease) const {
  const int64_t checkpoint_s = Checkpoint(id);
  return checkpoint_s != 0 ? checkpoint_s : static_cast<int64_t>(lease.ttl_s);
}

int64_t LeaseTable::ExpiryMs(int64_t id, const Lease& lease) const {
  return IsOfThisLeader(lease) ? lease.time_ms : SincePromotionMs(LeftForNewLeader(id, lease));
}

// Reported or about to be: the revocation may be under way, so a promise of more time would be void.
bool LeaseTable::IsOver(int64_t id, const Lease& lease, int64_t now_ms) const {
  return (IsOfThisLeader(lease) && lease.is_reported != 0) ||
         std::min(now_ms, held_at_ms_) >= ExpiryMs(id, lease);
}

std::vector<LeaseTable::Left> LeaseTable::DueCheckpoints(int64_t now_ms, int64_t step_s_min, size_t max) {
  now_ms -= paused_ms_;
  std::vector<Left> due;
  if (!primary_) return due;
  auto at = leases_.lower_bound(looked_at_);
  for (; at != leases_.end() && max > 0; ++at, --max) {
    auto& [id, lease] = *at;
    const auto ttl_s = static_cast<int64_t>(lease.ttl_s);
    const int64_t expiry_ms = ExpiryMs(id, lease);
    const int64_t left_s = (expiry_ms - now_ms + 999) / 1000;  // Never too little.
    const int64_t step_s = std::max(step_s_min, ttl_s / kCheckpointsPerTtl);
    if (left_s <= 0 || left_s > ttl_s / 2 || left_s + step_s > LeftForNewLeader(id, lease)) continue;
    // One that is being granted anew is another lease when the checkpoint comes.
    if (IsOver(id, lease, now_ms) || coming_.contains(id) || expected_.contains(id)) continue;
    // Its own end stays: the checkpoint counts from the next promotion on.
    TakeOut(id, lease);
    PutByTime(id, &lease, expiry_ms);
    due.push_back({id, left_s});
    coming_[id] = left_s;
  }
  looked_at_ = at == leases_.end() ? INT64_MIN : at->first;
  return due;
}

bool LeaseTable::HasCheckpoint(int64_t id) const { return checkpoints_.contains(id) || coming_.contains(id); }

int64_t LeaseTable::Renew(int64_t id, int64_t now_ms) {
  now_ms -= paused_ms_;
  const auto at = leases_.find(id);
  if (!primary_ || at == leases_.end()) return 0;
  Lease& lease = at->second;
  if (IsOver(id, lease, now_ms)) return 0;
  TakeOut(id, lease);
  const int64_t ttl_s = static_cast<int64_t>(lease.ttl_s);
  PutByTime(id, &lease, now_ms + ttl_s * 1000);
  return ttl_s;
}

void LeaseTable::Revive(int64_t id, int64_t now_ms) {
  now_ms -= paused_ms_;
  Lease& lease = leases_.find(id)->second;
  TakeOut(id, lease);
  PutByTime(id, &lease, now_ms + static_cast<int64_t>(lease.ttl_s) * 1000);
  lease.is_reported = 0;
}

std::pair<LeaseTable::Place, bool> LeaseTable::Next() const {
  Place by_time{kNever, 0}, by_ttl{kNever, 0};
  if (!by_time_.empty()) by_time = *by_time_.begin();
  if (!by_ttl_.empty()) {
    by_ttl = {SincePromotionMs(by_ttl_.begin()->first), by_ttl_.begin()->second};
  }
  return by_ttl < by_time ? std::pair(by_ttl, false) : std::pair(by_time, true);
}

std::vector<int64_t> LeaseTable::Expired(int64_t now_ms, size_t max) {
  now_ms -= paused_ms_;
  std::vector<int64_t> ids;
  size_t moved = 0;
  for (; !primary_ && !by_time_.empty() && moved < kMovedMax; ++moved) MoveByTtl(by_time_.begin()->second);
  while (primary_ && moved < kMovedMax && ids.size() < max) {
    const auto [place, is_by_time] = Next();
    if (place.first > std::min(now_ms, held_at_ms_)) break;
    const int64_t id = place.second;
    Lease& lease = leases_.find(id)->second;
    if (is_by_time && !IsOfThisLeader(lease)) {
      MoveByTtl(id);
      ++moved;
      continue;
    }
    TakeOut(id, lease);
    PutByTime(id, &lease, now_ms + kLeaseReportAgainMs);
    lease.is_reported = 1;
    if (!expected_.contains(id)) ids.push_back(id);
  }
  return ids;
}

int64_t LeaseTable::Remaining(int64_t id, int64_t now_ms) const {
  now_ms -= paused_ms_;
  const auto at = leases_.find(id);
  if (at == leases_.end()) return -1;
  const Lease& lease = at->second;
  if (!primary_) return static_cast<int64_t>(lease.ttl_s);
  if (IsOfThisLeader(lease) && lease.is_reported != 0) return 0;
  const int64_t left_s = std::max<int64_t>(ExpiryMs(id, lease) - now_ms, 0) / 1000;
  if (!HasCheckpoint(id)) return left_s;
  // Not more than a new leader gives, even if it was renewed.
  const auto coming = coming_.find(id);
  return std::min({left_s, LeftForNewLeader(id, lease), coming == coming_.end() ? left_s : coming->second});
}

void LeaseTable::PutByTtl(int64_t id, Lease* lease) {
  lease->leadership = 0;
  lease->is_reported = 0;
  const bool inserted = by_ttl_.emplace(LeftForNewLeader(id, *lease), id).second;
  KW_CHECK(inserted);
}

void LeaseTable::MoveByTtl(int64_t id) {
  Lease& lease = leases_.find(id)->second;
  TakeOut(id, lease);
  PutByTtl(id, &lease);
}

void LeaseTable::PutByTime(int64_t id, Lease* lease, int64_t time_ms) {
  lease->leadership = leadership_;
  lease->is_reported = 0;
  lease->time_ms = time_ms;
  const bool inserted = by_time_.emplace(time_ms, id).second;
  KW_CHECK(inserted);
}

void LeaseTable::TakeOut(int64_t id, const Lease& lease) {
  const size_t erased = lease.leadership == 0 ? by_ttl_.erase({LeftForNewLeader(id, lease), id})
                                              : by_time_.erase({lease.time_ms, id});
  KW_CHECK(erased == 1);
}

// ---- readers ----

LeaseIdReader::LeaseIdReader(LeaseTable* table) : table_(table) { table->id_readers_.push_back(this); }
LeaseIdReader::~LeaseIdReader() { std::erase(table_->id_readers_, this); }

LeaseKeyReader::LeaseKeyReader(LeaseTable* table, int64_t lease) : table_(table), lease_(lease) {
  table->key_readers_.push_back(this);
}
LeaseKeyReader::~LeaseKeyReader() { std::erase(table_->key_readers_, this); }

}  // namespace keyway
