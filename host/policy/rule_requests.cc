// SPDX-License-Identifier: Apache-2.0
#include "host/policy/rule_requests.h"

#include <algorithm>
#include <optional>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "host/policy/copy_guard.h"
#include "host/policy/quota_usage.h"
#include "kernel/state/key_prefix.h"
#include "keyway/closed_prefix.h"
#include "keyway/ended_token.h"

namespace keyway::core {
namespace {

bool IsChecked(const Answer& answer) { return (answer.request().flags & KW_REQ_CHECKED) != 0; }

void ProposeOrWarn(Kernel kernel, Answer answer, const Warnings& warnings, std::string value = "",
                   std::string name = "") {
  if (warnings.empty() || !IsChecked(answer))
    return kernel.ProposeRuleChange(std::move(answer), std::move(value), std::move(name));
  answer.Fail({KW_ABORTED, KW_DETAIL_NONE}, absl::StrJoin(warnings, " "));
}

// Finds the size of the largest live record.
class LargestRecordTask final : public ReadTask {
 public:
  LargestRecordTask(Answer pending, const KernelView& kernel,
                    std::function<void(Answer, uint64_t bytes)> finish)
      : ReadTask(std::move(pending)), kernel_(kernel) {
    then = [this, finish = std::move(finish)](Answer measured) {
      finish(std::move(measured), largest_bytes_);
    };
  }
  Progress Step(size_t keys_max) override {
    const mvcc::KeyIndex& index = kernel_.keys().index();
    mvcc::KeyIndex::Span span = FindSpan(index, cursor_, "");
    for (visited = 0; visited < keys_max && !span.empty(); ++visited, span.begin = index.Next(span.begin)) {
      largest_bytes_ = std::max<uint64_t>(largest_bytes_, index.ItemAt(span.begin).record_bytes());
    }
    if (span.empty()) return Progress::kDone;
    index.CopyKey(span.begin, &cursor_);
    return Progress::kMore;
  }

 private:
  const KernelView kernel_;
  std::string cursor_;
  uint64_t largest_bytes_ = 0;
};

// Measures a quota's prefix, and then proposes the quota. A usage above the limit becomes part of the rule, because the
// margin for small updates starts there.
class QuotaChangeTask final : public ReadTask {
 public:
  QuotaChangeTask(Answer pending, const Kernel& kernel, Quota quota)
      : ReadTask(std::move(pending)), scan_(kernel, std::move(quota), UsageScan::Options()) {
    then = [this, kernel](Answer measured) {
      std::string value;
      const int64_t bytes = scan_.usage().record_bytes;
      if (scan_.quota().bytes_max != 0 && bytes > scan_.quota().bytes_max) {
        value = std::string(ToView(measured.As<kw_rule_request>().value));
        absl::StrAppend(&value, value.ends_with(' ') ? "" : " ", "initial-bytes=", bytes);
      }
      ProposeOrWarn(kernel, std::move(measured),
                    FindQuotaWarnings(kernel.quotas(), scan_.quota(), scan_.usage()), std::move(value));
    };
  }
  Progress Step(size_t keys_max) override {
    return scan_.Step(&keys_max) ? Progress::kDone : Progress::kMore;
  }

 private:
  UsageScan scan_;
};

const kw_slice* CopyTexts(const std::vector<std::string>& texts, Arena* arena) {
  auto* const slices = arena->NewArray<kw_slice>(texts.size());
  for (size_t i = 0; i < texts.size(); ++i) slices[i] = arena->CopyOf(texts[i]);
  return slices;
}

void FinishReload(Answer answer, const ReloadResult& result) {
  ReplyPtr reply = answer.NewReply();
  Arena* const arena = &reply->arena;
  auto* const info = arena->New<kw_reload_info>();
  *info = {.size = sizeof *info,
           .applied = CopyTexts(result.applied, arena),
           .applied_count = result.applied.size(),
           .needs_restart = CopyTexts(result.needs_restart, arena),
           .needs_restart_count = result.needs_restart.size(),
           .warnings = CopyTexts(result.warnings, arena),
           .warning_count = result.warnings.size()};
  reply->reload = info;
  answer.Ok(std::move(reply));
}

}  // namespace

const RuleRequests::Kind RuleRequests::kKinds[5] = {
    {KW_RULE_SETTING, &RuleRequests::ValidateSetting},
    {KW_RULE_QUOTA, &RuleRequests::ValidateQuota},
    {KW_RULE_LIMIT, &RuleRequests::ValidateLimit},
    {KW_RULE_CLOSED_PREFIX, &RuleRequests::ValidateClosedPrefix},
    {kRuleEndedToken, &RuleRequests::ValidateEndedToken},
};

const RuleRequests::Kind* RuleRequests::FindKind(Answer* answer, uint32_t kind, bool is_setting_request) {
  for (const Kind& row : kKinds) {
    if (row.kind == kind && (kind == KW_RULE_SETTING) == is_setting_request) return &row;
  }
  answer->Fail(Failure(KW_DETAIL_BAD_RULE),
               absl::StrCat("this request does not support rules of kind ", kind));
  return nullptr;
}

void RuleRequests::ListRules(Answer answer) const {
  const bool is_setting = answer.request().kind == KW_REQ_SETTINGS_LIST;
  const uint32_t kind = is_setting ? uint32_t{KW_RULE_SETTING} : answer.As<kw_rule_request>().rule_kind;
  if (FindKind(&answer, kind, is_setting) == nullptr) return;
  const Rules::ValuesByName& values = is_setting ? settings_ : kernel_.rules().OfKind(kind);
  ReplyPtr reply = answer.NewReply();
  auto* const rules = reply->arena.NewArray<kw_rule>(values.size());
  for (const auto& [name, value] : values) {
    rules[reply->rule_count++] = {
        .kind = kind, .name = reply->arena.CopyOf(name), .value = reply->arena.CopyOf(value)};
  }
  reply->rules = rules;
  answer.Ok(std::move(reply));
}

void RuleRequests::ChangeRule(Answer answer) {
  const RuleChange change = ReadRuleChange(answer.request());
  const bool is_setting = change.is_setting_request;
  if (kernel_.is_partial() && !is_setting) return kernel_.RetryAfterSnapshot(std::move(answer));
  const Kind* const kind = FindKind(&answer, change.rule.kind, is_setting);
  if (kind == nullptr) return;
  if (!IsValidRule(change.rule)) {
    return answer.Fail(Failure(is_setting ? KW_DETAIL_BAD_SETTING : KW_DETAIL_BAD_RULE),
                       absl::StrCat(is_setting ? "a setting" : "a rule", " needs a name of 1 to ",
                                    size_t{KW_RULE_NAME_BYTES_MAX}, " bytes and a value of at most ",
                                    size_t{KW_RULE_VALUE_BYTES_MAX}, " bytes",
                                    is_setting ? "" : ". Use a shorter prefix or name"));
  }
  // Resetting a setting that has no value succeeds.
  if (change.is_removal && !is_setting && !kernel_.rules().Find(change.rule).has_value()) {
    return answer.Fail(Failure(KW_DETAIL_RULE_NOT_FOUND), "there is no such rule");
  }
  (this->*kind->validate)(std::move(answer), change);
}

void RuleRequests::ValidateQuota(Answer answer, const RuleChange& change) {
  constexpr size_t kQuotaValueBytesMax = 256;
  if (change.is_removal) {
    return ProposeOrWarn(kernel_, std::move(answer), FindQuotaRemovalWarnings(kernel_, change.rule.name));
  }
  std::optional<Quota> quota = ParseQuota(change.rule);
  if (!quota.has_value() || change.rule.value.len > kQuotaValueBytesMax) {
    return answer.Fail(Failure(KW_DETAIL_BAD_RULE),
                       "invalid quota: it needs a limit of keys, of bytes or of both, between 1 and 2^60");
  }
  kernel_.ScheduleRead(std::make_shared<QuotaChangeTask>(std::move(answer), kernel_, std::move(*quota)));
}

// A rule that this release cannot read is stored, because another admission plugin may understand it.
void RuleRequests::ValidateLimit(Answer answer, const RuleChange& change) {
  const std::string_view name = ToView(change.rule.name);
  const std::optional<limits::Rule> rule = limits::DecodeRule(name, ToView(change.rule.value));
  if (change.is_removal || !rule.has_value()) return kernel_.ProposeRuleChange(std::move(answer));
  std::optional<limits::Rule> old;
  if (const std::optional<kw_rule> stored = kernel_.rules().Find(change.rule); stored.has_value()) {
    old = limits::DecodeRule(name, ToView(stored->value));
  }
  const uint64_t now_ms = maybe_settings_ == nullptr ? 0 : maybe_settings_->ReadWallMs();
  const bool is_in_force = old.has_value() && (old->expires_ms == 0 || old->expires_ms > now_ms);
  const Warnings warnings = FindLimitWarnings(is_in_force ? &*old : nullptr, *rule, answer.request().caller);
  ProposeOrWarn(kernel_, std::move(answer), warnings);
}

// The kernel decides everything that depends on the other rules, when it applies the change.
void RuleRequests::ValidateClosedPrefix(Answer answer, const RuleChange& change) {
  const std::string_view prefix = ToView(change.rule.name);
  if (change.is_removal) return kernel_.ProposeRuleChange(std::move(answer));
  if (!IsClosablePrefix(prefix)) {
    return answer.Fail(Failure(KW_DETAIL_BAD_RULE),
                       "invalid prefix " + QuotePrefix(prefix) + ": it must end in \"/\"");
  }
  if (ToView(change.rule.value) != kClosePrefixValue && !IsPurge(change.rule)) {
    return answer.Fail(Failure(KW_DETAIL_BAD_RULE),
                       R"(invalid value for a closed prefix: it must be "closed" or "purged")");
  }
  GuardMigrationCopy(kernel_, &answer);
  if (answer) kernel_.ProposeRuleChange(std::move(answer));
}

void RuleRequests::ValidateEndedToken(Answer answer, const RuleChange& /*change*/) {
  if (kernel_.members().IsActive(kFeatureLogout)) return kernel_.ProposeRuleChange(std::move(answer));
  answer.Fail(Failure(KW_DETAIL_FEATURE_NOT_ACTIVE),
              absl::StrCat("cannot end the token below cluster version ", kFeatureLogout.cluster_version,
                           ". Finish the upgrade with `keywayctl cluster finalize`"));
}

void RuleRequests::CompareOptions(Answer answer, const LiveOptions& before, const LiveOptions& after,
                                  std::function<void(Answer, const Warnings&)> finish) {
  auto compare = [this, before, after, finish = std::move(finish)](Answer measured, uint64_t largest_bytes) {
    finish(std::move(measured),
           FindOptionWarnings(before, after, {kernel_.MeasureStoreBytes(), largest_bytes}));
  };
  if (after.request_bytes_max >= before.request_bytes_max || kernel_.is_partial()) {
    return compare(std::move(answer), 0);
  }
  kernel_.ScheduleRead(std::make_shared<LargestRecordTask>(std::move(answer), kernel_, std::move(compare)));
}

template <typename Result>
std::function<void(Result)> RuleRequests::AwaitResult(Answer answer,
                                                      std::function<void(Answer, const Result&)> finish) {
  waiting_.emplace(++last_id_, std::move(answer));
  return [this, id = last_id_, finish = std::move(finish)](Result result) {
    kernel_.Post([this, id, finish, result = std::move(result)] {
      auto waiting = waiting_.extract(id);
      if (waiting.empty() || !waiting.mapped()) return;
      finish(std::move(waiting.mapped()), result);
    });
  };
}

void RuleRequests::ValidateSetting(Answer answer, const RuleChange& change) {
  const std::string name(ToView(change.rule.name));
  // A stored setting can always be reset, even if this member does not know its name.
  if (maybe_settings_ == nullptr ||
      (change.is_removal && settings_.contains(maybe_settings_->FindStoredName(name, settings_, true)))) {
    return ProposeSetting(std::move(answer), "");
  }
  std::optional<std::string> value;
  if (!change.is_removal) value = ToView(change.rule.value);
  maybe_settings_->CheckSetting(
      name, value, settings_,
      AwaitResult<std::string>(std::move(answer), std::bind_front(&RuleRequests::ProposeSetting, this)));
}

void RuleRequests::ProposeSetting(Answer answer, const std::string& error) {
  if (!error.empty()) return answer.Fail(Failure(KW_DETAIL_BAD_SETTING), error);
  if (answer.IsLeft()) return answer.Fail(kLeft);
  const RuleChange change = ReadRuleChange(answer.request());
  if (maybe_settings_ == nullptr) return kernel_.ProposeRuleChange(std::move(answer));
  const std::string name(ToView(change.rule.name));
  const std::string stored_name = maybe_settings_->FindStoredName(name, settings_, change.is_removal);
  std::string value;
  ClusterSettings next = settings_;
  next.erase(stored_name);
  if (!change.is_removal) {
    next[stored_name] = value = maybe_settings_->BindSetting(name, std::string(ToView(change.rule.value)));
  }
  const LiveOptions after = maybe_settings_->PreviewOptions(next);
  if (value.size() > KW_RULE_VALUE_BYTES_MAX) {
    return answer.Fail(Failure(KW_DETAIL_BAD_SETTING),
                       absl::StrCat("the value is too long: shorten it by ",
                                    value.size() - KW_RULE_VALUE_BYTES_MAX, " bytes"));
  }
  if (!IsChecked(answer)) return kernel_.ProposeRuleChange(std::move(answer), std::move(value), stored_name);
  CompareOptions(std::move(answer), maybe_settings_->PreviewOptions(settings_), after,
                 [this, value, stored_name](Answer compared, const Warnings& warnings) {
                   ProposeOrWarn(kernel_, std::move(compared), warnings, value, stored_name);
                 });
}

void RuleRequests::Reload(Answer answer) {
  if (maybe_settings_ == nullptr) {
    return answer.Fail({KW_UNIMPLEMENTED, 0}, "this member has no configuration file to reload");
  }
  const LiveOptions before = kernel_.config();
  const auto finish = [this, before](Answer reloaded, const ReloadResult& result) {
    if (!result.error.empty())
      return reloaded.Fail({KW_FAILED_PRECONDITION, KW_DETAIL_BAD_CONFIG}, result.error);
    CompareOptions(std::move(reloaded), before, kernel_.config(),
                   [result](Answer compared, const Warnings& warnings) {
                     ReloadResult warned = result;
                     warned.warnings.insert(warned.warnings.end(), warnings.begin(), warnings.end());
                     FinishReload(std::move(compared), warned);
                   });
  };
  maybe_settings_->Reload(AwaitResult<ReloadResult>(std::move(answer), finish));
}

void RuleRequests::ApplyRules(uint32_t kind) {
  const bool is_all = kind == KW_RULE_SETTING;
  if (is_all && !kernel_.is_partial()) settings_ = kernel_.rules().OfKind(KW_RULE_SETTING);
  if (maybe_settings_ == nullptr) return;
  if (is_all) kernel_.SetLiveOptions(maybe_settings_->ApplySettings(settings_));
  for (const Kind& row : kKinds) {
    if (row.kind == KW_RULE_SETTING || kernel_.is_partial() || (!is_all && row.kind != kind)) continue;
    maybe_settings_->ApplyRules(row.kind, kernel_.rules().OfKind(row.kind));
  }
}

void RuleRequests::Tick() {
  std::erase_if(waiting_, [](const auto& item) { return !item.second; });
}

}  // namespace keyway::core
