// SPDX-License-Identifier: Apache-2.0
//
// Requests for users, roles and permissions: how one becomes a command, and the answers to questions.
#pragma once

#include <memory>
#include <string>
#include <utility>

#include "kernel/auth/users.h"
#include "kernel/service/admission/touches.h"
#include "kernel/service/verbs.h"

namespace keyway::core {

// With which the cluster's tokens are signed.
std::string DrawTokenKey(Self* self);

// ---- columns of verbs.cc ---------------------------------------------------------------------------------

void ReadChange(const kw_request& request, auth::Change* change);
void ReadChange(const kw_user_request& request, auth::Change* change);
void ReadChange(const kw_role_request& request, auth::Change* change);
Outcome ChooseAuthChange(const Chooser& by, auth::Change change, Chosen* chosen);
// `Request`: the struct of what is asked for.
template <auth::ChangeKind kKind, typename Request = kw_request>
Outcome ChooseAuthChange(const Chooser& by, const kw_request& request, Chosen* chosen) {
  auth::Change change;
  change.kind = kKind;
  ReadChange(AsKind<Request>(request), &change);
  return ChooseAuthChange(by, std::move(change), chosen);
}
void EncodeAuthChange(const ProposalSource& source, const kw_request& request, const Chosen& chosen,
                      std::string* out);

// USER_SECRET: whom a password or a token belongs to is this node's own business.
Outcome CheckIsInternal(const Admission& admission, const kw_request& request);
using BeginAuthInfo = std::shared_ptr<ReadTask>(Answer answer, const State& state);
BeginAuthInfo BeginAuthStatus, BeginUser, BeginUsers, BeginUserSecret, BeginRole, BeginRoles, BeginWhoAmI;

}  // namespace keyway::core
