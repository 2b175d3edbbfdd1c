// SPDX-License-Identifier: Apache-2.0
#include "tests/sim/world/sim_settings.h"

#include <utility>

namespace keyway::sim {

core::LiveOptions SimSettingsHost::Resolve(const core::ClusterSettings& settings) const {
  core::LiveOptions options = file;
  for (const auto& [name, value] : settings) {
    if (name == kQuotaSetting) options.quota_bytes = std::stoull(value);
    if (name == kRequestBytesSetting) options.request_bytes_max = std::stoull(value);
  }
  return options;
}

void SimSettingsHost::CheckSetting(const std::string& name, const std::optional<std::string>& value,
                                   const core::ClusterSettings& /*current*/,
                                   std::function<void(std::string)> done) {
  const bool is_valid = !value.has_value() || value->find_first_not_of("0123456789") == std::string::npos;
  done(is_valid ? "" : name + ": expected a number");
}

SettingChange::SettingChange(std::string setting_name, std::optional<std::string> new_value)
    : name(std::move(setting_name)), value(std::move(new_value)) {
  request.name = ToSlice(name);
  if (value.has_value()) request.value = ToSlice(*value);
  request.req.size = sizeof request;
  request.req.kind = value.has_value() ? KW_REQ_SETTING_SET : KW_REQ_SETTING_RESET;
  request.req.caller.kind = KW_CALLER_ANONYMOUS;
  request.req.ctx = this;
  request.req.done = [](kw_request* self, int32_t code, const kw_error* error, kw_reply* reply) {
    static_cast<SettingChange*>(self->ctx)->outcome =
        keyway::Outcome{code, error == nullptr ? 0 : error->detail};
    if (reply != nullptr) reply->release(reply);
  };
}

std::string SettingsChecker::Check(const core::Core& core, const SimSettingsHost& host) {
  if (core.raft() == nullptr || core.failed() || !core.digest_is_final()) return "";
  const core::ClusterSettings& settings = core.rules().OfKind(KW_RULE_SETTING);
  const uint64_t index = core.raft()->applied_index();
  const auto describe = [&](const char* fault) {
    return "settings: member " + HexId(core.member_id()) + " at index " + std::to_string(index) + " " + fault;
  };
  if (by_index_.try_emplace(index, settings).first->second != settings) {
    return describe("has other settings than another member");
  }
  const core::LiveOptions expected = host.Resolve(settings);
  const bool is_in_force = core.live_options().quota_bytes == expected.quota_bytes &&
                           core.live_options().request_bytes_max == expected.request_bytes_max;
  return is_in_force ? "" : describe("has settings that are not in force");
}

}  // namespace keyway::sim
