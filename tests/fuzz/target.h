// SPDX-License-Identifier: Apache-2.0
//
// The interface between a fuzz target and libFuzzer. Each target defines FuzzInput() and MakeSeeds().
#pragma once

#include <source_location>
#include <string>
#include <string_view>
#include <vector>

namespace keyway::fuzz {

// Runs the parser on `input`. A finding is a crash, a sanitizer report or a failed Require().
void FuzzInput(std::string_view input);

// Returns valid inputs for the fuzzer to start from.
std::vector<std::string> MakeSeeds();

// Aborts with `property` and the caller's position unless `holds` is true.
void Require(bool holds, const char* property, std::source_location where = std::source_location::current());

// Reports whether `part` is empty or points into `whole`.
bool IsInside(std::string_view part, std::string_view whole);

}  // namespace keyway::fuzz
