// SPDX-License-Identifier: Apache-2.0
//
// Runs the programs that are installed beside this one.
#pragma once

#include <string>
#include <vector>

namespace keyway::etcd_flags {

struct ProgramResult {
  int exit_code = -1;  // -1 if the program could not be started or was killed.
  std::string output;
  std::string errors;
};

std::string SiblingPath(const std::string& program);
std::vector<std::string> CurrentEnvironment();

// Runs `program` without a shell and waits until it exits. It reads `input` from a file.
ProgramResult RunSibling(const std::string& program, std::vector<std::string> arguments,
                         std::vector<std::string> environment, const std::string& input = "");

}  // namespace keyway::etcd_flags
