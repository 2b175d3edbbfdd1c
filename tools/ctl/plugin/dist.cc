// SPDX-License-Identifier: Apache-2.0
//
// dist: a distribution of one's own plugins. It is put together by packaging/dist, which is installed beside this tool,
// and verified by keywayd, which does the same at each start.
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <format>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "commands.h"
#include "host/plugins/dist_lock.h"
#include "kernel/base/sha256.h"
#include "keyway/files.hpp"
#include "keyway/spawn.hpp"
#include "layout/programs.h"
#include "output/output.h"
#include "output/quoting.h"
#include "plugin/packaging_script.h"
#include "process/runtime.h"

namespace keyway::ctl {
namespace {

namespace fs = std::filesystem;

// The default is not empty, so that an unset shell variable cannot turn the comparison off.
constexpr char kAnyLockHash[] = "any";

int RunBuild(const std::string& file, const std::string& output, bool is_locked) {
  Arguments words = {"--output=" + output, "--", file};
  if (is_locked) words.insert(words.begin(), "--locked");
  return RunPackagingScript("dist build", words);
}

// A node loads libraries from beside the target of a link, and the lock does not cover that place.
int CheckNothingWasAdded(const fs::path& root, const std::string& lock_text) {
  for (const fs::directory_entry& entry : fs::recursive_directory_iterator(root)) {
    const std::string name = entry.path().lexically_relative(root);
    const bool is_listed = name == kDistLockPath || lock_text.contains("\npath = " + QuoteForToml(name) + "\n");
    if (fs::is_directory(entry.symlink_status()) || (fs::is_regular_file(entry.symlink_status()) && is_listed)) continue;
    return Fail(kError, std::format("{} {}. Unpack the package again into an empty directory", entry.path().string(),
                                    is_listed ? "is not a regular file" : "is not part of the package"));
  }
  return kOk;
}

// The lock has the hash of every other file, so its own hash identifies them all.
int CheckLockHash(const fs::path& root, const std::string& lock, const std::string& expected) {
  if (expected.size() != 64 || !std::ranges::all_of(expected, absl::ascii_isxdigit))
    return Fail(kBadArguments, "--sha256 needs the 64 hexadecimal digits that `plugin package` printed");
  std::string text;
  if (const std::string error = ReadFileOrPipe(lock, size_t{1} << 20, &text); !error.empty())
    return Fail(kError, std::format("{}: {}. Nothing was verified", lock, error));
  const std::string found = Sha256(text).Hex();
  if (absl::EqualsIgnoreCase(found, expected)) return CheckNothingWasAdded(root, text);
  return Fail(kError, std::format("{} has the sha256 {}, but {} was expected. These files come from another "
                                  "build: install the intended package, or correct the hash",
                                  lock, found, expected));
}

int RunVerify(const std::string& directory, const std::string& lock, const std::string& sha256) {
  std::error_code error;
  const fs::path root = fs::canonical(directory, error);
  if (error) return Fail(kError, directory + ": " + error.message());
  if (sha256 != kAnyLockHash) {
    const int code = CheckLockHash(root, lock.empty() ? (root / kDistLockPath).string() : lock, sha256);
    if (code != kOk) return code;
  }
  Arguments words = {"keywayd", "--verify", root};
  if (!lock.empty()) words.insert(words.end(), {"--lock", lock});
  const std::string program = layout::FindProgram("keywayd");
  process::RestoreInheritedLimits();
  execvp(program.c_str(), MakeArgumentList(words).data());
  return Fail(kError, "cannot run " + program + ": " + std::strerror(errno) +
                          ". `dist verify` needs keywayd in the directory of keywayctl: install the package keyway");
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
  build->SetOutput(Command::Output::kResult);
  build->Explain("The file format is described in /usr/share/doc/keyway/extend/distribution.md.");
  build->Add("output,o", output.get(), "Directory for the results.");
  build->Add("locked", is_locked.get(), "Fail if an input differs from the dist.lock next to dist.toml.");
  auto lock = std::make_shared<std::string>();
  auto sha256 = std::make_shared<std::string>(kAnyLockHash);
  dist->Add("verify <directory>", "List the files of a distribution or a plugin package that differ from its lock file",
            [=](const Arguments& words) {
              if (words.size() != 1)
                return Fail(kBadArguments, "dist verify needs one argument, the distribution's directory");
              return RunVerify(words[0], *lock, *sha256);
            })
      ->SetOutput(Command::Output::kText)
      ->Add("sha256", sha256.get(), "Require this SHA-256 of the lock file, which `plugin package` prints.")
      ->Add("lock", lock.get(),
            "Verify against this trusted copy of dist.lock. An attacker could replace the one in the "
            "distribution.");
}

}  // namespace keyway::ctl
