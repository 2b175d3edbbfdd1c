// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/users/user_requests.h"

#include <algorithm>
#include <string_view>
#include <utility>
#include <vector>

#include "kernel/auth/coding.h"
#include "kernel/base/caller.h"
#include "kernel/base/check.h"
#include "kernel/base/coding.h"
#include "kernel/service/admission/touches.h"

namespace keyway::core {
namespace {

class AuthInfoTask final : public ReadTask {
 public:
  // Fills in what is asked for, so many names at a time.
  using Fill = Progress (AuthInfoTask::*)(size_t names_max);
  AuthInfoTask(Answer owed, const State& state, Fill fill)
      : ReadTask(std::move(owed)), state_(state), users_(state.users), fill_(fill) {}
  Progress Step(size_t names_max) override {
    // Anew if users have changed since the last slice, which they rarely do.
    if (info_ == nullptr || info_->revision != users_.revision()) Begin();
    return outcome_.ok() ? (this->*fill_)(names_max) : Progress::kDone;
  }
  Outcome outcome() const override { return outcome_; }
  bool is_unlimited() const override { return true; }

  Progress FillStatus(size_t) { return Progress::kDone; }  // As all begin.
  Progress FillUsers(size_t names_max) { return FillList(users_.users(), names_max); }
  Progress FillRoles(size_t names_max) { return FillList(users_.roles(), names_max); }
  Progress FillUser(size_t) {
    const auth::User* user = FindUser();
    if (user == nullptr) return Fail(KW_DETAIL_USER_NOT_FOUND);
    names_ = reply->arena.NewArray<kw_slice>(user->roles.size());
    info_->names = names_;
    for (const std::string& role : user->roles) {
      const bool is_gone = role != auth::kRoot && users_.FindRole(role) == nullptr;  // Being deleted.
      if (!is_gone) names_[info_->name_count++] = reply->arena.CopyOf(role);
    }
    return Progress::kDone;
  }
  Progress FillSecret(size_t) {
    if (const auth::User* user = FindUser(); user != nullptr)
      info_->secret = reply->arena.CopyOf(user->secret);
    info_->token_key = reply->arena.CopyOf(users_.token_key());
    return Progress::kDone;
  }
  Progress FillRole(size_t) {
    const std::string_view name = ToView(answer.As<kw_role_request>().name);
    const auth::Role* role = users_.FindRole(name);
    if (role == nullptr) return Fail(KW_DETAIL_ROLE_NOT_FOUND);
    // As etcd shows it, whatever was granted to it.
    static const std::vector<auth::Permission> kAll = {{KW_PERMISSION_READ_WRITE, "", std::string(1, '\0')}};
    const std::vector<auth::Permission>& from = name == auth::kRoot ? kAll : role->permissions;
    kw_permission* permissions = reply->arena.NewArray<kw_permission>(from.size());
    info_->permissions = permissions;
    for (const auth::Permission& one : from) {
      permissions[info_->permission_count++] = {one.kind, 0, reply->arena.CopyOf(one.key),
                                                reply->arena.CopyOf(one.end)};
    }
    return Progress::kDone;
  }
  Progress FillCaller(size_t) {
    const kw_caller& caller = answer.request().caller;
    const auth::Access access(users_, *state_.leases, caller);
    info_->caller_name = reply->arena.CopyOf(DisplayNameOf(caller));
    info_->is_admin = !users_.is_enabled() || access.may_all() ? 1 : 0;
    std::vector<std::string_view> roles;
    for (size_t i = 0; i < access.role_count(); ++i) roles.push_back(access.RoleAt(i));
    std::ranges::sort(roles);
    roles.erase(std::unique(roles.begin(), roles.end()), roles.end());
    info_->names = names_ = reply->arena.NewArray<kw_slice>(roles.size());
    std::vector<kw_permission> permissions;
    for (const std::string_view name : roles) {
      const auth::Role* role = users_.FindRole(name);
      if (role != nullptr || name == auth::kRoot) names_[info_->name_count++] = reply->arena.CopyOf(name);
      if (role == nullptr || info_->is_admin != 0) continue;
      for (const auth::Permission& one : role->permissions) {
        if (permissions.size() == kCallerPermissionsMax) break;
        permissions.push_back({one.kind, 0, reply->arena.CopyOf(one.key), reply->arena.CopyOf(one.end)});
      }
    }
    kw_permission* const copies = reply->arena.NewArray<kw_permission>(permissions.size());
    std::ranges::copy(permissions, copies);
    info_->permissions = copies;
    info_->permission_count = permissions.size();
    return Progress::kDone;
  }

 private:
  void Begin() {
    info_ = reply->arena.New<kw_auth_info>();
    info_->size = sizeof *info_;
    info_->is_enabled = users_.is_enabled() ? 1 : 0;
    info_->revision = users_.revision();
    reply->auth = info_;
    names_ = nullptr;
    outcome_ = Permission(state_, answer.request());
  }
  template <typename T>
  Progress FillList(const auth::Users::ByName<T>& things, size_t names_max) {
    auto at = things.begin();
    if (names_ == nullptr) {
      info_->names = names_ = reply->arena.NewArray<kw_slice>(things.size());
    } else {
      at = things.upper_bound(ToView(names_[info_->name_count - 1]));
    }
    for (; at != things.end() && names_max != 0; ++at, --names_max) {
      names_[info_->name_count++] = reply->arena.CopyOf(at->first);
    }
    return at == things.end() ? Progress::kDone : Progress::kMore;
  }
  const auth::User* FindUser() const { return users_.FindUser(ToView(answer.As<kw_user_request>().name)); }
  Progress Fail(uint32_t detail) {
    outcome_ = Failure(detail);
    return Progress::kDone;
  }

  const State& state_;
  const auth::Users& users_;
  const Fill fill_;
  kw_auth_info* info_ = nullptr;
  kw_slice* names_ = nullptr;  // Those of `info_`.
  Outcome outcome_;
};

std::shared_ptr<ReadTask> Begin(Answer answer, const State& state, AuthInfoTask::Fill fill) {
  return std::make_shared<AuthInfoTask>(std::move(answer), state, fill);
}

}  // namespace

// 256 bits. Those who know the state of this member's random numbers would still have to guess the seed.
std::string DrawTokenKey(Self* self) {
  std::string key;
  for (const uint64_t seed : self->config.token_key_seed) PutFixed64(&key, seed ^ self->random());
  return key;
}

void ReadChange(const kw_request&, auth::Change*) {}

void ReadChange(const kw_user_request& request, auth::Change* change) {
  change->user = ToView(request.name);
  change->role = ToView(request.role);
  change->secret = ToView(request.secret);
  change->no_password = (request.user_flags & KW_USER_NO_PASSWORD) != 0;
}

void ReadChange(const kw_role_request& request, auth::Change* change) {
  change->role = ToView(request.name);
  if (request.permission == nullptr) return;
  const kw_permission& permission = *request.permission;
  change->has_permission = true;
  change->permission = {permission.kind, std::string(ToView(permission.key)),
                        std::string(ToView(permission.end))};
}

Outcome ChooseAuthChange(const Chooser& by, auth::Change change, Chosen* chosen) {
  const bool is_first = change.kind == auth::ChangeKind::kAddUser && by.state->users.token_key().empty();
  const bool needs_key = is_first || change.kind == auth::ChangeKind::kDisableAndRekey;
  if (needs_key) change.token_key = DrawTokenKey(by.self);
  chosen->change = auth::Encode(change);
  return {};
}

void EncodeAuthChange(const ProposalSource& source, const kw_request&, const Chosen& chosen,
                      std::string* out) {
  EncodeAuthProposal(source, chosen.change, out);
}

Outcome CheckIsInternal(const Admission&, const kw_request& request) {
  return request.caller.kind == KW_CALLER_INTERNAL ? Outcome{} : Failure(KW_DETAIL_PERMISSION_DENIED);
}

std::shared_ptr<ReadTask> BeginAuthStatus(Answer answer, const State& state) {
  return Begin(std::move(answer), state, &AuthInfoTask::FillStatus);
}
std::shared_ptr<ReadTask> BeginWhoAmI(Answer answer, const State& state) {
  return Begin(std::move(answer), state, &AuthInfoTask::FillCaller);
}
std::shared_ptr<ReadTask> BeginUser(Answer answer, const State& state) {
  return Begin(std::move(answer), state, &AuthInfoTask::FillUser);
}
std::shared_ptr<ReadTask> BeginUsers(Answer answer, const State& state) {
  return Begin(std::move(answer), state, &AuthInfoTask::FillUsers);
}
std::shared_ptr<ReadTask> BeginUserSecret(Answer answer, const State& state) {
  return Begin(std::move(answer), state, &AuthInfoTask::FillSecret);
}
std::shared_ptr<ReadTask> BeginRole(Answer answer, const State& state) {
  return Begin(std::move(answer), state, &AuthInfoTask::FillRole);
}
std::shared_ptr<ReadTask> BeginRoles(Answer answer, const State& state) {
  return Begin(std::move(answer), state, &AuthInfoTask::FillRoles);
}

}  // namespace keyway::core
