// SPDX-License-Identifier: Apache-2.0
#include "rpcs/rpc_upgrade.h"

#include <span>
#include <string>

#include "keyway/slice.hpp"

namespace keyway::api_etcd {

void AskClusterVersion(const keywaypb::ClusterVersionRequest& from, Call* call) {
  kw_request* const request = call->Init(&call->request, KW_REQ_CLUSTER_VERSION);
  if (from.serializable()) request->flags |= KW_REQ_SERIALIZABLE;
}

void TellClusterVersion(const Call& call, keywaypb::ClusterVersionResponse* out) {
  if (call.reply->versions == nullptr) return;
  const kw_versions& versions = *call.reply->versions;
  out->set_cluster_version(versions.cluster_version);
  out->set_target_version(versions.target_version);
  // The enum has the numbers of the KW_UPGRADE_ constants.
  out->set_upgrade(static_cast<keywaypb::ClusterVersionResponse::UpgradeState>(versions.upgrade));
  out->set_finalize_in_ms(versions.finalize_in_ms);
  for (const kw_member_version& from : std::span(versions.members, versions.member_count)) {
    keywaypb::MemberVersion* const member = out->add_members();
    member->set_id(from.id);
    member->set_name(std::string(View(from.name)));
    member->set_supported_version(from.supported);
    member->set_connected(from.is_connected != 0);
  }
  for (const kw_feature& from : std::span(versions.features, versions.feature_count)) {
    keywaypb::Feature* const feature = out->add_features();
    feature->set_name(std::string(View(from.name)));
    feature->set_cluster_version(from.cluster_version);
  }
}

void AskFinalizeUpgrade(const keywaypb::FinalizeUpgradeRequest& /*from*/, Call* call) {
  call->Init(&call->request, KW_REQ_FINALIZE_UPGRADE);
}

void TellFinalizeUpgrade(const Call& call, keywaypb::ClusterVersionResponse* out) {
  TellClusterVersion(call, out);
}

}  // namespace keyway::api_etcd
