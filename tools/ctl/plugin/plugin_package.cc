// SPDX-License-Identifier: Apache-2.0
//
// plugin package: one plugin as an archive and a container image. packaging/dist/plugin_package.py does the work.
#include "plugin/plugin_package.h"

#include <memory>
#include <string>
#include <vector>

#include "cli/context.h"
#include "plugin/packaging_script.h"

namespace keyway::ctl {
namespace {

struct PluginPackageFlags {
  std::string output = "dist";
  std::vector<std::string> options;
};

int RunPluginPackage(const Arguments& words, const PluginPackageFlags& flags) {
  if (words.size() > 1)
    return Fail(kBadArguments, "plugin package accepts at most one argument, a directory or a library");
  if (flags.output.empty()) return Fail(kBadArguments, "--output is empty: name a directory");
  std::vector<std::string> arguments = {"--output=" + flags.output};
  for (const std::string& option : flags.options) arguments.push_back("--option=" + option);
  arguments.insert(arguments.end(), {"--", words.empty() ? "." : words[0]});
  return RunPackagingScript("plugin package", arguments);
}

}  // namespace

void AddPluginPackageCommand(Command* plugin) {
  auto flags = std::make_shared<PluginPackageFlags>();
  Command* const command =
      plugin->Add("package [directory or library]", "Package a plugin as an archive and a container image",
                  [=](const Arguments& words) { return RunPluginPackage(words, *flags); });
  command->SetOutput(Command::Output::kResult)
      ->Add("output,o", &flags->output, "Directory for the results.")
      ->Add("option", &flags->options,
            "Set a plugin option as KEY=VALUE, if the plugin needs it to load. It is not packaged. May be "
            "repeated.");
  command->Explain(
      "Builds the project in the directory, by default the current one, or takes a built library.\n"
      "Adds the libraries that the plugin needs, and refuses a plugin that the stock image could not load.\n"
      "Prints the package's hash, for `dist verify --sha256` and the Helm chart.\n"
      "See /usr/share/doc/keyway/extend/ship-plugin.md.");
}

}  // namespace keyway::ctl
