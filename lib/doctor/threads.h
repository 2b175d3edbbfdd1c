// SPDX-License-Identifier: Apache-2.0
//
// The rules that find saturated threads and throttled containers.
#pragma once

#include "doctor/doctor.h"

namespace keyway::doctor {

// Judges the last few seconds. A member that exports no thread metrics has no findings.
void DiagnoseThreads(const MemberView& member, Json* findings);

}  // namespace keyway::doctor
