// SPDX-License-Identifier: Apache-2.0
//
// Runs tests of a plugin, each in a process of its own, and tells what became of them.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "flags.h"

namespace keyway::validator {

struct Manifest {
  std::string id, version;
  std::vector<std::string> provides;
};
// Of the file, which is not loaded for it. Returns an error text.
std::string ReadManifest(const std::string& file, Manifest* out);

inline constexpr char kNotChecked[] = "not checked";

struct Outcome {
  std::string name, verdict;  // "passed", "failed", "crashed", "timed out", "skipped" or kNotChecked.
  std::string reason;         // One line. For a test that passed, it is empty or has measurements.
  double seconds = 0;
  bool rejects_plugin = true;  // The run exits with status 1. A test that was not checked can have either value.
};

// Of the interfaces that the plugin provides, in the order in which they are best read.
std::vector<std::string> TestsFor(const Manifest& manifest, const Flags& flags);
Outcome RunTest(const std::string& name, const Flags& flags);

// In the child: runs the one test and tells. Returns the exit code.
int RunHere(const std::string& name);

// As people, other programs and CI servers read it. `*Text` is a line each, as soon as it is known.
std::string OutcomeText(const Outcome& outcome);
std::string Json(const Manifest& manifest, const Flags& flags, const std::vector<Outcome>& outcomes);
std::string JUnit(const Manifest& manifest, const std::vector<Outcome>& outcomes);

}  // namespace keyway::validator
