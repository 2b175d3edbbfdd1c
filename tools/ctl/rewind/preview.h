// SPDX-License-Identifier: Apache-2.0
//
// Shows a plan and asks for it, for a rewind and for a restore.
#pragma once

#include <cstdint>
#include <string>

#include "cli/context.h"
#include "output/json.h"
#include "rewind/plan.h"

namespace keyway::ctl {

// Prints a line for people. With -w json it goes to standard error, because standard output has only the summary.
void SayLine(const Context& context, const std::string& line);
std::string CountKeys(uint64_t count);
std::string FormatChange(const Context& context, const KeyChange& change);
// Prints the first changes of each kind, or all of them, and then the totals. It leaves out the keys with a live lease.
Fault PrintChanges(const Context& context, const RewindPlan& plan, bool lists_all);
// Succeeds only if the answer is yes.
Fault ConfirmChanges(const std::string& question);
Json FormatCountsJson(const ChangeCounts& counts);

}  // namespace keyway::ctl
