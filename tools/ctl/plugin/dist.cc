// SPDX-License-Identifier: Apache-2.0
//
// dist: a distribution of one's own plugins. It is put together by packaging/dist, which is installed beside this tool,
// and verified by keywayd, which does the same at each start.
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <filesystem>

#include "commands.h"
#include "host/common/installation.h"
#include "keyway/spawn.hpp"
#include "layout/programs.h"
#include "output/output.h"
#include "process/runtime.h"

namespace keyway::ctl {
namespace {

namespace fs = std::filesystem;

// Becomes another program.
int Become(const std::string& program, const Arguments& words, const std::string& advice) {
  process::RestoreInheritedLimits();
  execvp(program.c_str(), MakeArgumentList(words).data());
  return Fail(kError, "cannot run " + program + ": " + std::strerror(errno) + ". " + advice);
}

int RunBuild(const std::string& file, const std::string& output, bool is_locked) {
  const fs::path script = FindInstallationRoot() + "/share/keyway/dist/main.py";
  if (access(script.c_str(), R_OK) != 0) {
    return Fail(kError, script.string() + ": " + std::strerror(errno) +
                            ". `dist build` needs this script: " + layout::AdviseInstalling("keyway-ctl"));
  }
  Arguments words = {"python3", "-B", script, file, "--output", output};
  if (is_locked) words.push_back("--locked");
  return Become("python3", words, "`dist build` needs Python 3.11 or later: install the package python3");
}

int RunVerify(const std::string& directory, const std::string& lock) {
  std::error_code error;
  const fs::path root = fs::canonical(directory, error);
  if (error) return Fail(kError, directory + ": " + error.message());
  Arguments words = {"keywayd", "--verify", root};
  if (!lock.empty()) words.insert(words.end(), {"--lock", lock});
  return Become(layout::FindProgram("keywayd"), words,
                "`dist verify` needs keywayd in the directory of keywayctl: install the package keyway");
}

}  // namespace

void AddDistCommands(Command* root) {
  Command* const dist = root->Add("dist", "Build or verify a custom distribution with chosen plugins");
  auto output = std::make_shared<std::string>("dist");
  auto is_locked = std::make_shared<bool>(false);
  Command* const build =
      dist->Add("build <dist.toml>", "Assemble, test and package the distribution that a file describes",
                [=](const Arguments& words) {
                  if (words.size() != 1)
                    return Fail(kBadArguments, "dist build needs one argument, the path of dist.toml");
                  return RunBuild(words[0], *output, *is_locked);
                });
  build->Explain("The file format is described in /usr/share/doc/keyway/extend/distribution.md.");
  build->Add("output,o", output.get(), "Directory for the results.");
  build->Add("locked", is_locked.get(), "Fail if an input differs from the dist.lock next to dist.toml.");
  auto lock = std::make_shared<std::string>();
  dist->Add("verify <directory>", "List the files of a distribution that differ from its lock file",
            [=](const Arguments& words) {
              if (words.size() != 1)
                return Fail(kBadArguments, "dist verify needs one argument, the distribution's directory");
              return RunVerify(words[0], *lock);
            })
      ->Add("lock", lock.get(),
            "Verify against this trusted copy of dist.lock. An attacker could replace the one in the "
            "distribution.");
}

}  // namespace keyway::ctl
