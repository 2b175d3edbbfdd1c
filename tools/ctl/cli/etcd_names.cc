// SPDX-License-Identifier: Apache-2.0
#include "cli/etcd_names.h"

#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <initializer_list>

#include "cli/context.h"
#include "cli/flag_values.h"
#include "output/output.h"

namespace keyway::ctl {
namespace {

bool IsFlagOneOf(const Command::Flag& flag, std::initializer_list<std::string_view> names) {
  return std::ranges::find(names, flag.name) != names.end();
}

// An empty value usually comes from an unset shell variable. Ignoring it would silently turn off TLS, for example.
int CheckNotEmpty(const Command::Flag& flag) {
  if (flag.name == "write-out") return Fail(kBadFeature, "unsupported output format");
  const std::string error = "empty string is passed to --" + flag.name + " option";
  if (IsFlagOneOf(flag, {"cert", "key", "cacert"})) return Fail(kBadArguments, error);
  const bool is_required = IsFlagOneOf(flag, {"name", "initial-cluster", "initial-advertise-peer-urls"});
  return is_required ? Fail(kError, error) : kOk;
}

int CheckFlagValue(const Command::Flag& flag) {
  if (!RunsAsEtcdTool()) return kOk;
  auto* const* const text = std::get_if<std::string*>(&flag.value);
  if (text != nullptr && (*text)->empty()) {
    if (const int code = CheckNotEmpty(flag); code != kOk) return code;
  }
  const auto refuse = [&flag](const std::string& value, const std::string& why) {
    return Fail(kError, "invalid argument " + Quoted(value) + " for \"--" + flag.name + "\" flag: " + why);
  };
  if (auto* const* const number = std::get_if<int64_t*>(&flag.value); number != nullptr && **number < 0) {
    if (!IsFlagOneOf(flag, {"max-txn-ops", "bump-revision", "initial-memory-map-size"})) return kOk;
    const std::string value = std::to_string(**number);
    return refuse(value, "strconv.ParseUint: parsing " + Quoted(value) + ": invalid syntax");
  }
  if (text == nullptr) return kOk;
  const std::string& value = **text;
  if (std::chrono::nanoseconds ignored{}; flag.name == "timeout" && !ParseDuration(value, &ignored)) {
    return refuse(value, "time: invalid duration " + Quoted(value));
  }
  const bool has_empty_item =
      value.starts_with(',') || value.ends_with(',') || value.find(",,") != std::string::npos;
  if (has_empty_item && IsFlagOneOf(flag, {"peer-urls", "initial-advertise-peer-urls"})) {
    return refuse(value, "the list has an empty URL");
  }
  return kOk;
}

}  // namespace

std::string_view ProgramName() { return program_invocation_short_name; }

bool RunsAsEtcdTool() { return ProgramName() == "etcdctl" || ProgramName() == "etcdutl"; }

bool ShowsAdvice() { return !RunsAsEtcdTool() || ::isatty(STDERR_FILENO) == 1; }

void Advise(std::string_view line) {
  if (!ShowsAdvice()) return;
  std::fflush(stdout);
  std::fprintf(stderr, "%s\n", EscapeControls(line).c_str());
}

void PrintExtraLine(std::string_view line) { RunsAsEtcdTool() ? Advise(line) : PrintLine(line); }

int CheckFlagValues(Command* command) {
  for (; command != nullptr; command = command->parent()) {
    for (const Command::Flag& flag : command->flags()) {
      if (const int code = flag.is_set ? CheckFlagValue(flag) : kOk; code != kOk) return code;
    }
  }
  return kOk;
}

}  // namespace keyway::ctl
