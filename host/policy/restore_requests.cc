// SPDX-License-Identifier: Apache-2.0
#include "host/policy/restore_requests.h"

#include <algorithm>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace keyway::core {
namespace {

constexpr Outcome kRestoreRefused = {KW_FAILED_PRECONDITION, KW_DETAIL_NONE};

void AnswerWithRules(Answer answer, const KernelView& kernel, const std::vector<restore::Rule>& rules) {
  ReplyPtr reply = answer.NewReply();
  auto* const copies = reply->arena.NewArray<kw_rule>(rules.size());
  for (const auto& [kind, name, value] : rules) {
    copies[reply->rule_count++] = {
        .kind = kind, .name = reply->arena.CopyOf(name), .value = reply->arena.CopyOf(value)};
  }
  reply->rules = copies;
  reply->status = kernel.MakeStatus(&reply->arena);
  answer.Ok(std::move(reply));
}

std::string NameChange(bool exists, bool is_wanted) {
  if (!exists) return "create";
  return is_wanted ? "change" : "delete";
}

void AnswerPreview(Answer answer, const KernelView& kernel) {
  const std::optional<restore::Target> target =
      restore::Decode<restore::Target>(ToView(answer.As<kw_restore_request>().body));
  if (!target.has_value())
    return answer.Fail({KW_INVALID_ARGUMENT, KW_DETAIL_NONE}, "the request is invalid");
  const auto changes = kernel.PreviewRestore(*target);
  if (!changes.has_value()) return answer.Fail(kRestoreRefused, changes.error());
  std::vector<restore::Rule> listed;
  for (const auto& [name, user] : changes->users)
    listed.push_back({restore::kUserSubject, name,
                      NameChange(kernel.users().FindUser(name) != nullptr, user.has_value())});
  for (const auto& [name, role] : changes->roles)
    listed.push_back({restore::kRoleSubject, name,
                      NameChange(kernel.users().FindRole(name) != nullptr, role.has_value())});
  for (const auto& [id, value] : changes->rules)
    listed.push_back({id.first, id.second,
                      NameChange(kernel.rules().OfKind(id.first).contains(id.second), value.has_value())});
  if (changes->enables_auth) listed.push_back({restore::kAuthSubject, "", "enable"});
  if (kernel.users().is_enabled() && !target->is_auth_enabled)
    listed.push_back({restore::kAuthSubject, "", std::string(restore::kKeepVerb)});
  AnswerWithRules(std::move(answer), kernel, listed);
}

}  // namespace

void AnswerRestoreQuery(Answer answer, const KernelView& kernel, Witnesses* witnesses) {
  const auto& request = answer.As<kw_restore_request>();
  if (request.action == KW_RESTORE_PREVIEW) return AnswerPreview(std::move(answer), kernel);
  if (request.action == KW_RESTORE_WITNESS) {
    std::optional<restore::Testimony> testimony = restore::Decode<restore::Testimony>(ToView(request.body));
    if (!testimony.has_value())
      return answer.Fail({KW_INVALID_ARGUMENT, KW_DETAIL_NONE}, "the request is invalid");
    witnesses->SetBackupTestimony(*std::move(testimony));
  }
  if (request.action == KW_RESTORE_START_EMPTY) {
    if (const std::string refusal = witnesses->StartEmpty(); !refusal.empty())
      return answer.Fail(kRestoreRefused, refusal);
  }
  std::vector<restore::Rule> rules;
  for (const auto& [name, value] : kernel.rules().OfKind(KW_RULE_RESTORE))
    rules.push_back({KW_RULE_RESTORE, name, value});
  if (kernel.closure().is_waiting()) {
    const restore::Testimony testimony = {witnesses->highest_revision(), witnesses->Explain()};
    rules.push_back({KW_RULE_RESTORE, std::string(restore::kTestimonyEntry), restore::Encode(testimony)});
  }
  AnswerWithRules(std::move(answer), kernel, rules);
}

}  // namespace keyway::core
