// SPDX-License-Identifier: Apache-2.0
#include "migrate/leases.h"

#include <algorithm>
#include <span>
#include <vector>

namespace keyway::ctl::migrate {
namespace {

// A lease that has already ended on the primary gets this TTL. The deletion of its keys follows.
constexpr int64_t kEndedLeaseTtlSeconds = 3600;
constexpr size_t kRenewalsInFlightMax = 256;

// Appends each renewed lease's TTL to `ttls_s`, in the order of `ids`.
absl::Status RenewLeases(Cluster* cluster, std::span<const int64_t> ids, std::vector<int64_t>* ttls_s) {
  if (ids.empty()) return absl::OkStatus();
  KW_RETURN_IF_ERROR(cluster->Connect());
  const std::unique_ptr<Rpc> call = cluster->client().Start(kLeaseKeepAlive);
  for (size_t sent = 0, received = 0; received < ids.size(); ++received) {
    for (; sent < std::min(ids.size(), received + kRenewalsInFlightMax); ++sent) {
      etcdserverpb::LeaseKeepAliveRequest request;
      request.set_id(ids[sent]);
      call->Send(request, false);
    }
    etcdserverpb::LeaseKeepAliveResponse response;
    if (!call->Receive(&response, cluster->client().Timeout())) return cluster->ExplainSilence(*call);
    ttls_s->push_back(response.ttl());
  }
  return absl::OkStatus();
}

}  // namespace

absl::Status RenewAllLeases(Cluster* cluster) {
  KW_ASSIGN_OR_RETURN(const auto ids, cluster->ListLeases());
  std::vector<int64_t> ignored;
  return RenewLeases(cluster, std::vector(ids.begin(), ids.end()), &ignored);
}

absl::Status CheckNoLeaseExpired(Cluster* cluster) {
  KW_ASSIGN_OR_RETURN(const auto ids, cluster->ListLeases());
  for (const int64_t id : ids) {
    KW_ASSIGN_OR_RETURN(const auto lease, cluster->ReadLease(id, /*with_keys=*/true));
    if (lease.ttl() > 0 || lease.keys().empty()) continue;
    // The remaining time is rounded down, so a lease that is about to be renewed can show 0.
    if (lease.ttl() == 0 && cluster->RenewLease(id).value_or(false)) continue;
    return absl::FailedPreconditionError(absl::StrCat(
        "lease ", PaddedHexId(static_cast<uint64_t>(id)), " has run out on ", cluster->name(),
        ", which would delete its keys as soon as the fence is lifted. Start `keywayctl migrate trial`, "
        "which renews the leases. Then restart that cluster's leader or run `keywayctl move-leader` there, "
        "because a new leader gives each lease its TTL again. Then run this command again"));
  }
  return absl::OkStatus();
}

LeaseRenewer::LeaseRenewer(const Cluster& cluster, bool is_active)
    : hasty_(cluster.CloneImpatient(std::chrono::milliseconds(500))),
      patient_(cluster.CloneImpatient()),
      is_active_(is_active) {
  for (Cluster* const one : {&hasty_, &patient_}) one->WakeAt(worker_.stop_descriptor());
  worker_.Start(std::chrono::milliseconds(400), [this] {
    // A short lease cannot wait for a member that hangs. The second attempt goes to the next member.
    for (Cluster* const one : {&hasty_, &hasty_, &patient_}) {
      if (!is_active_ || worker_.is_stopping() || RenewDueLeases(one).ok()) break;
    }
    return true;
  });
}

absl::Status LeaseRenewer::RenewDueLeases(Cluster* cluster) {
  // A lease may be granted again with a shorter TTL, which a long interval would miss.
  constexpr std::chrono::milliseconds kIntervalMax = std::chrono::minutes(1);
  KW_ASSIGN_OR_RETURN(const auto ids, cluster->ListLeases());
  std::erase_if(due_, [&](const auto& entry) { return !ids.contains(entry.first); });
  const Clock::time_point now = Clock::now();
  std::vector<int64_t> due_ids;
  for (const int64_t id : ids) {
    if (due_[id] <= now) due_ids.push_back(id);
  }
  std::vector<int64_t> ttls_s;
  const absl::Status status = RenewLeases(cluster, due_ids, &ttls_s);
  for (size_t i = 0; i < ttls_s.size(); ++i) {
    due_[due_ids[i]] = now + std::min(std::chrono::milliseconds(ttls_s[i] * 1000 / 4), kIntervalMax);
  }
  // A fenced etcd never answers the renewal of an expired lease, which holds up all later ones.
  for (size_t i = ttls_s.size(); i < due_ids.size(); ++i) {
    KW_ASSIGN_OR_RETURN(const auto lease, cluster->ReadLease(due_ids[i]));
    if (lease.ttl() < 0) due_[due_ids[i]] = Clock::now() + std::chrono::seconds(1 + lease.grantedttl() / 4);
  }
  return status;
}

absl::Status LeaseMirror::Ensure(int64_t id) {
  if (id == 0 || ensured_.contains(id)) return absl::OkStatus();
  KW_ASSIGN_OR_RETURN(const auto lease, primary_->ReadLease(id));
  KW_RETURN_IF_ERROR(
      copy_->GrantLease(id, lease.grantedttl() > 0 ? lease.grantedttl() : kEndedLeaseTtlSeconds));
  ensured_.insert(id);
  return absl::OkStatus();
}

absl::Status LeaseMirror::Synchronize(bool revokes) {
  // In this order, a lease that only the copy has is one that has ended.
  KW_ASSIGN_OR_RETURN(const auto copied, copy_->ListLeases());
  KW_ASSIGN_OR_RETURN(const auto live, primary_->ListLeases());
  ensured_ = copied;
  for (const int64_t id : live) KW_RETURN_IF_ERROR(Ensure(id));
  std::vector<int64_t> ended;
  std::ranges::set_difference(copied, live, std::back_inserter(ended));
  if (!revokes || ended.empty()) return absl::OkStatus();
  // After a cutover, these leases would be those of the new clients.
  KW_ASSIGN_OR_RETURN(const auto is_copy, copy_->IsCopy());
  if (!is_copy) return absl::OkStatus();
  for (const int64_t id : ended) {
    KW_ASSIGN_OR_RETURN(const auto lease, copy_->ReadLease(id, /*with_keys=*/true));
    if (!lease.keys().empty()) continue;
    // etcd lists the leases of one member, which may lag. Its leader answers this question.
    KW_ASSIGN_OR_RETURN(const auto original, primary_->ReadLease(id));
    if (original.grantedttl() > 0) continue;
    ensured_.erase(id);
    KW_RETURN_IF_ERROR(copy_->RevokeLease(id));
  }
  return absl::OkStatus();
}

absl::Status LeaseMirror::CompareTtls() {
  KW_ASSIGN_OR_RETURN(const auto live, primary_->ListLeases());
  for (const int64_t id : live) {
    if (compared_.contains(id)) continue;
    KW_ASSIGN_OR_RETURN(const auto original, primary_->ReadLease(id));
    if (original.grantedttl() == 0) continue;
    KW_ASSIGN_OR_RETURN(const auto copied, copy_->ReadLease(id));
    if (copied.grantedttl() == 0) {
      KW_RETURN_IF_ERROR(copy_->GrantLease(id, original.grantedttl()));
    } else if (copied.grantedttl() != original.grantedttl()) {
      KW_ASSIGN_OR_RETURN(const auto expected_s, FindGrantedTtl(original.grantedttl()));
      if (copied.grantedttl() != expected_s) {
        return absl::FailedPreconditionError(absl::StrCat(
            "lease ", PaddedHexId(static_cast<uint64_t>(id)), " has a TTL of ", original.grantedttl(),
            " s in ", primary_->name(), " and ", copied.grantedttl(), " s in ", copy_->name(),
            ". Run the command again after its client has replaced or revoked that lease"));
      }
    }
    compared_.insert(id);
  }
  return absl::OkStatus();
}

// The copy may have a higher minimum TTL than the primary.
absl::StatusOr<int64_t> LeaseMirror::FindGrantedTtl(int64_t requested_ttl_s) {
  etcdserverpb::LeaseGrantRequest request;
  etcdserverpb::LeaseGrantResponse response;
  request.set_ttl(requested_ttl_s);
  KW_RETURN_IF_ERROR(copy_->Call(kLeaseGrant, request, &response));
  KW_RETURN_IF_ERROR(copy_->RevokeLease(response.id()));
  return response.ttl();
}

}  // namespace keyway::ctl::migrate
