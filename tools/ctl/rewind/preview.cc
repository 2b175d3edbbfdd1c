// SPDX-License-Identifier: Apache-2.0
#include "rewind/preview.h"

#include <unistd.h>

#include <cstdio>
#include <format>

#include "absl/strings/ascii.h"
#include "cli/password.h"
#include "output/output.h"
#include "output/quoting.h"

namespace keyway::ctl {

void SayLine(const Context& context, const std::string& line) {
  std::fprintf(context.flags.is_json() ? stderr : stdout, "%s\n", line.c_str());
}

std::string CountKeys(uint64_t count) { return std::to_string(count) + (count == 1 ? " key" : " keys"); }

std::string FormatChange(const Context& context, const KeyChange& change) {
  return std::format("  {:8}{}{}{}", kChangeVerbs[change.head.kind],
                     context.flags.hex ? HexBytes(change.key) : QuoteForTerminal(change.key),
                     change.head.has_lost_lease ? " (its lease has ended)" : "",
                     change.head.kind == KeyChange::kLeased ? " (it has a live lease)" : "");
}

Fault PrintChanges(const Context& context, const RewindPlan& plan, bool lists_all) {
  constexpr uint64_t kPreviewKeysMax = 50;  // For each kind of change.
  ChangeCounts seen = {};
  uint64_t hidden = 0;
  Fault fault = plan.changes.ForEach([&](const KeyChange& change) {
    if (change.head.kind == KeyChange::kLeased) return Fault{};
    if (++seen[change.head.kind] > kPreviewKeysMax && !lists_all) {
      ++hidden;
    } else {
      SayLine(context, FormatChange(context, change));
    }
    return Fault{};
  });
  if (fault.code != kOk) return fault;
  if (hidden != 0) SayLine(context, std::format("  ... and {} more. --dry-run lists all keys.", hidden));
  SayLine(context,
          std::format("{} to create, {} to change, {} to delete, {} unchanged.", seen[KeyChange::kCreate],
                      seen[KeyChange::kChange], seen[KeyChange::kDelete], plan.unchanged_keys));
  return {};
}

Fault ConfirmChanges(const std::string& question) {
  std::fflush(stdout);
  std::fprintf(stderr, "%s [y/N] ", question.c_str());
  std::string answer;
  const bool has_answer = ReadInputLine(&answer);
  if (::isatty(STDIN_FILENO) == 0 || !has_answer) std::fputs("\n", stderr);
  absl::AsciiStrToLower(&answer);
  if (answer == "y" || answer == "yes") return {};
  return {kError,
          has_answer
              ? "canceled. Nothing was written"
              : "standard input has no answer, so nothing was written. Add --yes to skip the question"};
}

Json FormatCountsJson(const ChangeCounts& counts) {
  Json json;
  for (const auto kind : {KeyChange::kCreate, KeyChange::kChange, KeyChange::kDelete})
    json[kChangeVerbs[kind]] = counts[kind];
  return json;
}

}  // namespace keyway::ctl
