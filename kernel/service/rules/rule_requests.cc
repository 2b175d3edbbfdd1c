// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/rules/rule_requests.h"

#include <algorithm>
#include <iterator>
#include <optional>
#include <utility>

#include "absl/strings/str_cat.h"
#include "kernel/service/admission/touches.h"
#include "kernel/service/rules/quota_usage.h"
#include "kernel/service/rules/rule_kinds.h"
#include "kernel/service/service.h"

namespace keyway::core {
namespace {

kw_rule MakeRequestedRule(const kw_request& request) {
  const auto& change = AsKind<kw_rule_request>(request);
  return {.kind = change.rule_kind,
          .name = change.name,
          .value = request.kind == KW_REQ_RULE_SET ? change.value : kw_slice{}};
}

// Fails the request and returns null if its kind of rule is unknown.
const RuleKind* FindRuleKind(Answer* answer) {
  const uint32_t kind = answer->As<kw_rule_request>().rule_kind;
  const RuleKind* const found = std::ranges::find(kRuleKinds, kind, &RuleKind::kind);
  if (found != std::end(kRuleKinds)) return found;
  answer->Fail(Failure(KW_DETAIL_BAD_RULE),
               absl::StrCat("this request does not support rules of kind ", kind));
  return nullptr;
}

// Measures a quota's prefix, and then proposes the quota. A usage above the limit becomes part of the rule, because the
// margin for small updates starts there.
class QuotaChangeTask final : public ReadTask {
 public:
  QuotaChangeTask(Answer owed, Service* service, Quota quota)
      : ReadTask(std::move(owed)), scan_(service->state(), std::move(quota), 0) {
    then = [this, service](Answer measured) {
      Chosen chosen;
      const int64_t bytes = scan_.usage().record_bytes;
      if (scan_.quota().bytes_max != 0 && bytes > scan_.quota().bytes_max) {
        chosen.change = std::string(ToView(measured.As<kw_rule_request>().value));
        absl::StrAppend(&chosen.change, chosen.change.ends_with(' ') ? "" : " ", "initial-bytes=", bytes);
      }
      service->proposals.Add(std::move(measured), std::move(chosen));
    };
  }
  Progress Step(size_t keys_max) override {
    return scan_.Step(&keys_max) ? Progress::kDone : Progress::kMore;
  }

 private:
  UsageScan scan_;
};

}  // namespace

std::shared_ptr<ReadTask> BeginRuleList(Answer answer, const State& state) {
  const RuleKind* const kind = FindRuleKind(&answer);
  if (kind == nullptr) return nullptr;
  const Rules::ValuesByName& values = state.rules.OfKind(kind->kind);
  ReplyPtr reply = answer.NewReply();
  auto* const rules = reply->arena.NewArray<kw_rule>(values.size());
  for (const auto& [name, value] : values) {
    rules[reply->rule_count++] = {
        .kind = kind->kind, .name = reply->arena.CopyOf(name), .value = reply->arena.CopyOf(value)};
  }
  reply->rules = rules;
  answer.Ok(std::move(reply));
  return nullptr;
}

void ChangeRule(Service* service, Answer answer) {
  constexpr size_t kQuotaValueBytesMax = 256;
  const State& state = service->state();
  if (state.is_partial) return service->reads.AddHeld(std::move(answer));
  const RuleKind* const kind = FindRuleKind(&answer);
  if (kind == nullptr) return;
  if (!state.members.IsActive(*kind->feature))
    return service->upgrade.RefuseInactive(*kind->feature, std::move(answer));
  const kw_rule rule = MakeRequestedRule(answer.request());
  if (!IsValidRule(rule)) {
    return answer.Fail(Failure(KW_DETAIL_BAD_RULE),
                       absl::StrCat("a rule needs a name of 1 to ", size_t{KW_RULE_NAME_BYTES_MAX},
                                    " bytes and a value of at most ", size_t{KW_RULE_VALUE_BYTES_MAX},
                                    " bytes. Use a shorter prefix or name"));
  }
  const bool is_removal = answer.request().kind == KW_REQ_RULE_REMOVE;
  if (is_removal && !state.rules.Find(rule).has_value()) {
    return answer.Fail(Failure(KW_DETAIL_RULE_NOT_FOUND), "there is no such rule");
  }
  if (is_removal || rule.kind != KW_RULE_QUOTA) return service->proposals.Add(std::move(answer), Chosen());
  std::optional<Quota> quota = ParseQuota(rule);
  if (!quota.has_value() || rule.value.len > kQuotaValueBytesMax) {
    return answer.Fail(Failure(KW_DETAIL_BAD_RULE),
                       "invalid quota: it needs a limit of keys, of bytes or of both, between 1 and 2^60");
  }
  service->reads.Continue(std::make_shared<QuotaChangeTask>(std::move(answer), service, std::move(*quota)));
}

void EncodeRuleChange(const ProposalSource& source, const kw_request& request, const Chosen& chosen,
                      std::string* out) {
  kw_rule rule = MakeRequestedRule(request);
  if (!chosen.change.empty()) rule.value = ToSlice(chosen.change);
  EncodeRuleProposal(source, rule, request.kind == KW_REQ_RULE_REMOVE, out);
}

void DescribeRuleChange(const kw_request& request, const kw_reply* maybe_reply, kw_observed* out,
                        std::vector<kw_touch>* /*touches*/) {
  const kw_rule rule = MakeRequestedRule(request);
  out->id = rule.kind;
  out->subject = ToSlice(ToView(rule.name).substr(0, KW_RULE_NAME_BYTES_MAX));
  if (maybe_reply != nullptr) out->setting_value = rule.value;
}

}  // namespace keyway::core
