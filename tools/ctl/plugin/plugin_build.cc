// SPDX-License-Identifier: Apache-2.0
#include "plugin/plugin_build.h"

#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <memory>

#include "absl/strings/str_cat.h"
#include "commands.h"
#include "host/common/installation.h"
#include "keyway/spawn.hpp"
#include "keyway/text_file.hpp"
#include "layout/programs.h"
#include "output/output.h"
#include "plugin/sdk_prefix.h"
#include "status/propagate.h"

namespace keyway::ctl {
namespace {

namespace fs = std::filesystem;

absl::Status RunBuildTool(const std::vector<std::string>& words) {
  SpawnOptions options;
  options.output = STDERR_FILENO;
  sigaddset(&options.default_signals.emplace(MakeEmptySignalSet()), SIGPIPE);
  pid_t child = 0;
  if (const int error = SpawnProcess(words, options, &child); error != 0) {
    return absl::NotFoundError(absl::StrCat("cannot run ", words[0], ": ", std::strerror(error),
                                            ". Install the package ", words[0]));
  }
  int status = 0;
  while (::waitpid(child, &status, 0) < 0 && errno == EINTR) continue;
  return status == 0 ? absl::OkStatus() : absl::AbortedError(Joined(words, " ") + " failed");
}

absl::Status BuildWithCargo(const fs::path& source, const fs::path& target, const std::string& sdk) {
  const fs::path manifest = source / "Cargo.toml";
  std::string text;
  if (ReadDocumentFile(manifest, size_t{1} << 20, &text).empty() &&
      text.find(kRustSdkLink) != std::string::npos) {
    KW_RETURN_IF_ERROR(LinkRustSdk(source, sdk));
  }
  return RunBuildTool({"cargo", "build", "--release", "--manifest-path", manifest, "--target-dir", target});
}

absl::Status BuildWithCmake(const fs::path& source, const fs::path& build, const std::string& sdk) {
  // An absolute path to a library of the same project would give each build directory other bytes.
  std::vector<std::string> words = {"cmake", "-S", source, "-B", build, "-DCMAKE_BUILD_RPATH_USE_ORIGIN=ON"};
  if (!sdk.empty() && !fs::exists(build / "CMakeCache.txt"))
    words.push_back("-Dkeyway_DIR=" + sdk + "/lib/cmake/keyway");
  if (absl::Status configured = RunBuildTool(words); !configured.ok()) {
    if (!sdk.empty()) return configured;
    return {configured.code(), absl::StrCat(configured.message(), ". If it did not find the SDK, ",
                                            layout::AdviseInstalling("keyway-dev"))};
  }
  return RunBuildTool({"cmake", "--build", build});
}

// Returns the plugins that are nearest to the top of `folder`. Deeper ones are copies, or belong to tests.
std::vector<std::string> FindPluginLibraries(const fs::path& folder) {
  std::vector<std::string> found;
  int least_depth = 0;
  for (fs::recursive_directory_iterator entry(folder), end; entry != end; ++entry) {
    if (!found.empty() && entry.depth() > least_depth) continue;
    if (entry->path().extension() != ".so" || !ReadLibraryManifests(entry->path()).ok()) continue;
    if (entry.depth() < least_depth) found.clear();
    least_depth = entry.depth();
    found.push_back(entry->path().lexically_normal());
  }
  std::ranges::sort(found);
  return found;
}

int RunPluginBuild(const Arguments& words, const std::string& build_directory) {
  if (words.size() > 1) return Fail(kBadArguments, "plugin build accepts at most one argument, a directory");
  const auto built = BuildPlugins(words.empty() ? "." : words[0], build_directory);
  if (!built.ok()) return Fail(kError, MessageOf(built.status()));
  for (const std::string& library : *built) PrintLine(library);
  return kOk;
}

}  // namespace

absl::Status LinkRustSdk(const fs::path& project, const fs::path& prefix) {
  const fs::path link = project / kRustSdkLink;
  if (fs::exists(link)) return absl::OkStatus();
  if (prefix.empty())
    return absl::NotFoundError("cannot find the SDK: " + layout::AdviseInstalling("keyway-dev"));
  fs::remove(link);  // It may point at the SDK of another machine.
  fs::create_directory_symlink(prefix / "share/keyway/rust/keyway", link);
  return absl::OkStatus();
}

absl::StatusOr<std::vector<std::string>> BuildPlugins(const fs::path& source, fs::path build_directory) {
  const bool is_rust = fs::exists(source / "Cargo.toml");
  if (!is_rust && !fs::exists(source / "CMakeLists.txt")) {
    return absl::NotFoundError(
        absl::StrCat(fs::weakly_canonical(source).string(),
                     " has neither a CMakeLists.txt nor a Cargo.toml: run the command in "
                     "the plugin's directory"));
  }
  if (build_directory.empty()) build_directory = source / (is_rust ? "target" : "build");
  const absl::Status built =
      (is_rust ? BuildWithCargo : BuildWithCmake)(source, build_directory, SdkPrefix());
  if (!built.ok()) return built;
  if (is_rust && fs::exists(build_directory / "release")) build_directory /= "release";
  std::vector<std::string> libraries = FindPluginLibraries(build_directory);
  if (libraries.empty())
    return absl::NotFoundError(build_directory.string() + " has no plugin after the build");
  return libraries;
}

void AddPluginBuildCommand(Command* plugin) {
  auto build_directory = std::make_shared<std::string>();
  plugin
      ->Add("build [directory]", "Build a plugin with CMake or Cargo, and print the path of its library",
            [=](const Arguments& words) { return RunPluginBuild(words, *build_directory); })
      ->SetOutput(Command::Output::kText)
      ->Add("build-dir", build_directory.get(),
            "Directory for the results. The default is build for CMake, and target for Cargo.");
}

}  // namespace keyway::ctl
