// SPDX-License-Identifier: Apache-2.0
//
// Survey: what all members say about themselves, for commands that look at the whole cluster.
#pragma once

#include "client/client.h"
#include "doctor/doctor.h"
#include "output/json.h"

namespace keyway::ctl {

using doctor::kHowToStart;
using doctor::MemberView;
using doctor::Survey;

// Logs in, and returns a context whose clients share that login. After a failure, each of them tries by itself.
Context ShareLogin(Context context);

// kOk, or the exit code of a reported error: nobody could list the members.
int TakeSurvey(const Context& context, Survey* out);

}  // namespace keyway::ctl
