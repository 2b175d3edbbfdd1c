// SPDX-License-Identifier: Apache-2.0
//
// The shortest part of a random sequence that still fails, found by leaving out more and more of it (delta debugging).
// Each try is a process of its own: what it does may be a crash, or no end at all.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "host.h"
#include "subject.h"

namespace keyway::validator {

// What `run` returns; or how its process ended, if it had no time to return. Nothing if that took longer than
// `limit_s`; 0: the time limit of the test is the only one. Only `run` may load a plugin: see ForkBeforeLoading().
std::string InAChild(const std::function<std::string()>& run, unsigned limit_s = 0);

// `fault_of` runs in a child and says what is wrong, or nothing. Returns the fault and the steps as text; "" if
// there is none.
template <typename Step>
std::string ShortestFault(std::vector<Step> steps,
                          const std::function<std::string(const std::vector<Step>&)>& fault_of) {
  std::string fault = InAChild([&] { return fault_of(steps); });
  if (fault.empty()) return "";
  const size_t count = steps.size();
  const auto patience_s = static_cast<unsigned>(flags.time_limit_s / 6);
  const uint64_t end_ns = Alarms::Now() + uint64_t{patience_s} * 1'000'000'000;
  const auto try_without = [&](auto remove) {
    std::vector<Step> fewer = steps;
    remove(&fewer);
    const std::string still =
        Alarms::Now() < end_ns ? InAChild([&] { return fault_of(fewer); }, patience_s) : "";
    if (still.empty()) return false;
    steps = std::move(fewer);
    fault = still;
    return true;
  };
  for (size_t part = (steps.size() + 1) / 2; part > 0; part /= 2) {
    for (size_t at = 0; at < steps.size();) {
      const size_t end = std::min(at + part, steps.size());
      if (!try_without([&](auto* all) { all->erase(all->begin() + long(at), all->begin() + long(end)); }))
        at = end;
    }
  }
  for (size_t at = 0; at < steps.size(); ++at) {
    for (size_t op = steps[at].ops.size(); op-- > 0;) {
      try_without([&](auto* all) { (*all)[at].ops.erase((*all)[at].ops.begin() + long(op)); });
    }
  }
  // The fault first: long lines are cut.
  std::string text =
      fault + "; shortest failing sequence found among " + std::to_string(count) + " random steps: ";
  for (const Step& step : steps) text += step.ToString() + "; ";
  return text;
}

}  // namespace keyway::validator
