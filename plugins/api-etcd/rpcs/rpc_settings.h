// SPDX-License-Identifier: Apache-2.0
//
// The RPCs of keywaypb.Settings. rpc_cold.cc calls these functions by the names of their rows in KW_COLD_RPCS.
#pragma once

#include "calls/call.h"
#include "etcd/settings.pb.h"

namespace keyway::api_etcd {

void AskListSettings(const keywaypb::ListSettingsRequest& from, Call* call);
void TellListSettings(const Call& call, keywaypb::ListSettingsResponse* out);
// The error of a member that has sent no report.
inline constexpr char kMissingSettingsError[] = "unreachable: its peer connection did not respond in time";

void AskSetSetting(const keywaypb::SetSettingRequest& from, Call* call);
inline void TellSetSetting(const Call& /*call*/, keywaypb::SetSettingResponse* /*out*/) {}

void AskResetSetting(const keywaypb::ResetSettingRequest& from, Call* call);
inline void TellResetSetting(const Call& /*call*/, keywaypb::ResetSettingResponse* /*out*/) {}

void AskReload(const keywaypb::ReloadRequest& from, Call* call);
void TellReload(const Call& call, keywaypb::ReloadResponse* out);

}  // namespace keyway::api_etcd
