// SPDX-License-Identifier: Apache-2.0
//
// plugin test, plugin bench: keyway-plugin-test does them. It comes with the SDK, and has what plugins are tried with.
#include "plugin/plugin_try.h"

#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <filesystem>

#include "cli/context.h"
#include "host/common/installation.h"
#include "keyway/spawn.hpp"
#include "layout/programs.h"
#include "process/runtime.h"
#include "sdk/validator/flags.h"

namespace keyway::ctl {
namespace {

constexpr char kProgram[] = "keyway-plugin-test";

void AddWords(const std::string& name, bool value, Arguments* words) {
  if (value) words->push_back(name);
}
void AddWords(const std::string& name, int64_t value, Arguments* words) {
  if (value != 0) words->insert(words->end(), {name, std::to_string(value)});
}
void AddWords(const std::string& name, const std::string& value, Arguments* words) {
  if (!value.empty()) words->insert(words->end(), {name, value});
}
void AddWords(const std::string& name, const std::vector<std::string>& values, Arguments* words) {
  for (const std::string& value : values) AddWords(name, value, words);
}

// Becomes the program: the one beside this tool, or else of the PATH.
int Run(validator::Flags* flags, bool is_bench, const Arguments& files) {
  if (files.size() != 1) return Fail(kBadArguments, "expected one argument, the plugin's shared library");
  Arguments words = {kProgram, files[0]};
  if (is_bench) words.push_back("--bench");
  validator::VisitFlags(flags, is_bench, [&](const std::string& name, const auto* value, const char*) {
    AddWords("--" + name, *value, &words);
  });
  const std::vector<char*> arguments = MakeArgumentList(words);
  // The directory of the small archive's program may be /tmp.
  const std::filesystem::path self = layout::IsStandaloneExecutable() ? FindInstallationRoot() + "/bin/keywayctl"
                                                                      : layout::FindProgram("keywayctl");
  process::RestoreInheritedLimits();
  ::execv((self.parent_path() / kProgram).c_str(), arguments.data());
  ::execvp(kProgram, arguments.data());
  const std::string reason = std::strerror(errno);
  return Fail(kError, std::string("cannot run ") + kProgram + ": " + reason + ": " +
                          layout::AdviseInstalling("keyway-dev"));
}

void AddOne(Command* plugin, const Context* context, const char* usage, const char* help, bool is_bench) {
  auto flags = std::make_shared<validator::Flags>();
  Command* const command = plugin->Add(usage, help, [=](const Arguments& files) {
    flags->json |= context->flags.is_json();
    return Run(flags.get(), is_bench, files);
  });
  validator::VisitFlags(flags.get(), is_bench, [&](const char* name, auto* value, const char* text) {
    command->Add(name, value, text);
  });
}

}  // namespace

void AddPluginTryCommands(Command* plugin, const Context* context) {
  AddOne(plugin, context, "test <file>", "Run the SDK's conformance tests on a plugin", false);
  AddOne(plugin, context, "bench <file>", "Benchmark a plugin against the standard plugin of the same kind", true);
}

}  // namespace keyway::ctl
