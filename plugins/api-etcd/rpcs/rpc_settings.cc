// SPDX-License-Identifier: Apache-2.0
#include "rpcs/rpc_settings.h"

#include <span>
#include <string>

#include "doctor/settings.h"
#include "keyway/slice.hpp"

namespace keyway::api_etcd {

void AskListSettings(const keywaypb::ListSettingsRequest& /*from*/, Call* call) {
  call->Init(&call->inspect, KW_REQ_INSPECT_CLUSTER)->req.flags = KW_REQ_SERIALIZABLE;
}

void TellListSettings(const Call& call, keywaypb::ListSettingsResponse* out) {
  const kw_reply& reply = *call.reply;
  if (reply.reports == nullptr) return;
  doctor::SettingsMerger merger;
  for (size_t i = 0; i < reply.member_count; ++i) {
    const kw_member& member = reply.members[i];
    const kw_member_report& report = reply.reports[i];
    if (report.state == KW_REPORT_OK) {
      merger.AddReport(member.id, View(member.name), View(report.json));
    } else {
      merger.AddError(member.id, View(member.name), kMissingSettingsError);
    }
  }
  merger.Finish(out);
}

void AskSetSetting(const keywaypb::SetSettingRequest& from, Call* call) {
  kw_setting_request* const request = call->Init(&call->setting, KW_REQ_SETTING_SET);
  request->name = call->Keep(from.name());
  request->value = call->Keep(from.value());
  if (from.check()) call->request.flags |= KW_REQ_CHECKED;
}

void AskResetSetting(const keywaypb::ResetSettingRequest& from, Call* call) {
  call->Init(&call->setting, KW_REQ_SETTING_RESET)->name = call->Keep(from.name());
  if (from.check()) call->request.flags |= KW_REQ_CHECKED;
}

void AskReload(const keywaypb::ReloadRequest& /*from*/, Call* call) {
  call->Init(&call->request, KW_REQ_RELOAD)->flags = KW_REQ_SERIALIZABLE;
}

void TellReload(const Call& call, keywaypb::ReloadResponse* out) {
  if (call.reply->reload == nullptr) return;
  const kw_reload_info& info = *call.reply->reload;
  for (const kw_slice name : std::span(info.applied, info.applied_count))
    out->add_applied(std::string(View(name)));
  for (const kw_slice name : std::span(info.needs_restart, info.needs_restart_count))
    out->add_pending_restart(std::string(View(name)));
  for (const kw_slice text : std::span(info.warnings, info.warning_count))
    out->add_warnings(std::string(View(text)));
}

}  // namespace keyway::api_etcd
