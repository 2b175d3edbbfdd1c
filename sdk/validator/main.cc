// SPDX-License-Identifier: Apache-2.0
//
// keyway-plugin-test: holds a plugin file to what the SDK's headers promise of it; with --bench, measures it beside the
// one that the project ships. `keywayctl plugin test` and `plugin bench` run it.
#include <CLI/CLI.hpp>
#include <filesystem>
#include <fstream>
#include <random>

#include "bench.h"
#include "keyway/process.hpp"
#include "node_process.h"
#include "options_file.h"
#include "runner.h"
#include "subject.h"

namespace keyway::validator {
namespace {

constexpr int kSomeFailed = 1, kBadArguments = 2;

int FailWith(const std::string& text) {
  std::fprintf(stderr, "Error: %s\n", text.c_str());
  return kBadArguments;
}

int List(const std::vector<std::string>& tests) {
  for (const std::string& test : tests) std::printf("%-60s %s\n", test.c_str(), Promises()[test].c_str());
  return 0;
}

void PrintSummary(const Manifest& manifest, const std::vector<Outcome>& outcomes) {
  std::map<std::string, int> counts;
  for (const Outcome& outcome : outcomes) ++counts[outcome.verdict];
  const std::string unchecked =
      counts[kNotChecked] == 0 ? "" : ", " + std::to_string(counts[kNotChecked]) + " " + kNotChecked;
  std::printf("%s %s: %d passed, %d failed, %d skipped%s; seed %lld\n", manifest.id.c_str(), manifest.version.c_str(),
              counts["passed"], counts["failed"] + counts["crashed"] + counts["timed out"], counts["skipped"],
              unchecked.c_str(), static_cast<long long>(flags.seed));
  if (std::ranges::count(outcomes, std::string(kLoginsNotVerified), &Outcome::reason) != 0) {
    std::printf("warning: %s\n", kLoginsNotVerified);
  }
  const auto lacks_durability_check = [](const Outcome& outcome) {
    return outcome.verdict == kNotChecked && outcome.rejects_plugin;
  };
  if (std::ranges::any_of(outcomes, lacks_durability_check)) {
    std::printf("error: durability was not checked, so the plugin does not pass: write and sync through the C library\n");
  }
}

int RunAll(const Manifest& manifest) {
  if (flags.cluster && FindClusterSection(manifest.provides[0]) == nullptr) {
    return FailWith("--cluster needs a storage, log or transport plugin, but " + manifest.id + " provides " +
                    manifest.provides[0]);
  }
  const std::vector<std::string> tests = TestsFor(manifest, flags);
  if (tests.empty())
    return FailWith("no test matches --only and --skip: run with --list to see the tests for this plugin");
  if (flags.list) return List(tests);
  if (flags.seed == 0) flags.seed = static_cast<int64_t>(std::random_device()() % 1000000 + 1);
  std::vector<Outcome> outcomes;
  for (const std::string& test : tests) {
    outcomes.push_back(RunTest(test, flags));
    const Outcome& outcome = outcomes.back();
    if (!flags.json) std::fputs(OutcomeText(outcome).c_str(), stdout);
    if (outcome.rejects_plugin && !flags.json) {
      std::printf("          repeat with: --seed %lld --only %s\n", static_cast<long long>(flags.seed), test.c_str());
    }
    std::fflush(stdout);
    if (flags.fail_fast && outcome.rejects_plugin) break;
  }
  if (!flags.junit.empty() && !(std::ofstream(flags.junit) << JUnit(manifest, outcomes))) {
    return FailWith("cannot write \"" + flags.junit + "\"");
  }
  if (flags.json) {
    std::fputs(Json(manifest, flags, outcomes).c_str(), stdout);
  } else {
    PrintSummary(manifest, outcomes);
  }
  return std::ranges::any_of(outcomes, &Outcome::rejects_plugin) ? kSomeFailed : 0;
}

bool IsLoginFlag(const std::string& text) {
  const size_t colon = text.find(':');
  return text.empty() || (colon != std::string::npos && colon != 0 && colon + 1 != text.size());
}

int Main(int argc, char** argv) {
  CLI::App app("Run the conformance tests on a Keyway plugin.");
  std::string test;
  bool is_bench = false;
  app.add_option("file", flags.file, "Path of the plugin's shared library.")->required();
  app.add_option("--run", test)->group("");  // In a child, with --work.
  app.add_option("--work", work)->group("");
  app.add_flag("--bench", is_bench, "Benchmark the plugin against the bundled one instead of testing it.");
  const auto add = [&](const std::string& name, auto* value, const char* help) {
    if (app.get_option_no_throw("--" + name) != nullptr) return;  // Of both.
    if constexpr (std::is_same_v<decltype(value), bool*>) {
      app.add_flag("--" + name, *value, help);
    } else if constexpr (std::is_same_v<decltype(value), std::vector<std::string>*>) {
      app.add_option("--" + name, *value, help)->allow_extra_args(false);
    } else {
      app.add_option("--" + name, *value, help);
    }
  };
  VisitFlags(&flags, false, add);
  VisitFlags(&flags, true, add);
  try {
    app.parse(argc, argv);
  } catch (const CLI::ParseError& error) {
    return app.exit(error) == 0 ? 0 : kBadArguments;
  }
  if (!IsLoginFlag(flags.login)) return FailWith("--login: expected NAME:PASSWORD, and neither may be empty");
  flags.file = std::filesystem::absolute(flags.file);
  if (flags.plugins.empty()) {
    const std::filesystem::path self = std::filesystem::read_symlink("/proc/self/exe");
    flags.plugins = self.parent_path().parent_path() / "lib/keyway/plugins";
  }
  flags.plugins = std::filesystem::absolute(flags.plugins);
  if (!flags.inner.empty()) {
    const bool is_path = flags.inner.find('/') != std::string::npos;
    flags.inner =
        is_path ? std::filesystem::absolute(flags.inner).string() : flags.plugins + "/" + flags.inner + ".so";
  }
  if (!test.empty()) return RunHere(test);
  Manifest inner;
  if (const std::string fault = flags.inner.empty() ? "" : ReadManifest(flags.inner, &inner);
      !fault.empty()) {
    return FailWith("--inner: " + fault);
  }
  Manifest manifest;
  const std::string fault = ReadManifest(flags.file, &manifest);
  if (!fault.empty()) return FailWith(fault);
  // Who tests the plugin of this folder has said with what it runs.
  const std::string folder = std::filesystem::current_path().string() + "/";
  if (std::filesystem::path(flags.file).lexically_normal().string().starts_with(folder) &&
      std::filesystem::exists(kOptionsFile)) {
    const std::string wrong = AddOptionsOf(kOptionsFile, &flags.options);
    if (!wrong.empty()) return FailWith(wrong);
  }
  return is_bench ? Bench(manifest) : RunAll(manifest);
}

}  // namespace
}  // namespace keyway::validator

int main(int argc, char** argv) {
  keyway::PrepareProcess();
  return keyway::validator::Main(argc, argv);
}
