// SPDX-License-Identifier: Apache-2.0
//
// plugin new: the files of a plugin that works, from the templates of the SDK (sdk/templates).
#include <algorithm>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <map>
#include <vector>

#include "absl/strings/str_replace.h"
#include "commands.h"
#include "host/common/installation.h"
#include "layout/programs.h"
#include "output/output.h"
#include "plugin/plugin_build.h"
#include "plugin/sdk_prefix.h"

namespace keyway::ctl {
namespace {

namespace fs = std::filesystem;

constexpr char kTemplates[] = "share/keyway/templates";

struct NewFlags {
  std::string language = "cpp", sdk;
};

using Words = std::map<std::string, std::string>;  // By their placeholders.

std::vector<std::string> FoldersOf(const fs::path& folder) {
  std::vector<std::string> names;
  for (const fs::directory_entry& entry : fs::directory_iterator(folder)) {
    if (entry.is_directory() && entry.path().filename() != "common") names.push_back(entry.path().filename());
  }
  std::sort(names.begin(), names.end());
  return names;
}

// Copies the files of `from`; those of its folders too if `with_folders`.
void Fill(const fs::path& from, bool with_folders, const fs::path& to, const Words& words) {
  if (!fs::exists(from)) return;
  for (const fs::directory_entry& entry : fs::directory_iterator(from)) {
    const fs::path target = to / absl::StrReplaceAll(entry.path().filename().string(), words);
    if (entry.is_directory()) {
      if (!with_folders) continue;
      fs::create_directory(target);
      Fill(entry.path(), true, target, words);
      continue;
    }
    std::ifstream in(entry.path(), std::ios::binary);
    std::ofstream out(target, std::ios::binary);
    out << absl::StrReplaceAll(std::string(std::istreambuf_iterator<char>(in), {}), words);
    if (!in || !out.flush())
      throw fs::filesystem_error("cannot write", target, std::make_error_code(std::errc::io_error));
    PrintLine(target.string());
  }
}

bool IsName(const std::string& name) {
  const auto is_letter = [](char c) { return c >= 'a' && c <= 'z'; };
  const auto may_stand = [&](char c) {
    return is_letter(c) || (c >= '0' && c <= '9') || c == '-' || c == '.';
  };
  return !name.empty() && name.size() <= 64 && is_letter(name[0]) &&
         std::all_of(name.begin(), name.end(), may_stand);
}

int Make(const std::string& kind, const std::string& name, const NewFlags& flags) {
  const fs::path prefix =
      flags.sdk.empty() ? SdkPrefix() : fs::absolute(flags.sdk).lexically_normal().string();
  const fs::path templates = prefix / kTemplates;
  if (prefix.empty() || !fs::exists(templates)) {
    return Fail(kError, "cannot find the SDK " +
                            (prefix.empty() ? "next to keywayctl" : "in " + prefix.string()) +
                            ": " + layout::AdviseInstalling("keyway-dev") + ", or give its prefix with --sdk");
  }
  const std::vector<std::string> kinds = FoldersOf(templates);
  if (std::find(kinds.begin(), kinds.end(), kind) == kinds.end()) {
    return Fail(kBadArguments, "unknown plugin kind \"" + kind + "\": choose one of " + Joined(kinds, ", "));
  }
  const std::vector<std::string> languages = FoldersOf(templates / kind);
  if (std::find(languages.begin(), languages.end(), flags.language) == languages.end()) {
    return Fail(kBadArguments, "there is no " + kind + " template for the language \"" + flags.language +
                                   "\": choose one of " + Joined(languages, ", "));
  }
  if (!IsName(name)) {
    return Fail(
        kBadArguments,
        "invalid plugin name \"" + name +
            "\": start with a lowercase letter, and use at most 64 lowercase letters, digits, '-' and '.'");
  }
  if (!fs::create_directory(name))
    return Fail(kError, name + " already exists: choose another name or remove it");
  const std::string id = absl::StrReplaceAll(name, {{"-", "_"}, {".", "_"}});
  const Words words = {{"@NAME@", name}, {"@ID@", id}, {"PLUGIN_ID", id}, {"@KIND@", kind}};
  Fill(templates / "common", false, name, words);
  Fill(templates / "common" / flags.language, true, name, words);
  Fill(templates / kind / flags.language, true, name, words);
  if (flags.language == "rust") {
    if (const absl::Status linked = LinkRustSdk(name, prefix); !linked.ok()) return Fail(kError, MessageOf(linked));
  }
  PrintLine("\nNext: cd " + name + " && keywayctl plugin dev");
  return kOk;
}

}  // namespace

std::string SdkPrefix() {
  std::error_code code;
  const fs::path root = fs::path(FindInstallationRoot() + "/bin").parent_path();
  if (fs::exists(root / kTemplates, code)) return root;
  // The Debian packages have the programs in PREFIX/lib/keyway/bin. Above an archive, the files may belong to anybody.
  if (layout::IsPortableExecutable() || root.parent_path().filename() != "lib") return "";
  const fs::path prefix = root.parent_path().parent_path();
  return fs::exists(prefix / kTemplates, code) ? prefix : "";
}

void AddPluginNewCommand(Command* plugin) {
  auto flags = std::make_shared<NewFlags>();
  Command* const make = plugin->Add(
      "new <kind> <name>", "Create a new plugin project from a template", [=](const Arguments& words) {
        if (words.size() != 2)
          return Fail(kBadArguments, "plugin new needs two arguments, a kind and a name");
        return Make(words[0], words[1], *flags);
      });
  make->Add("lang", &flags->language, "Language of the plugin: c, cpp or rust.")
      ->OfferValues({"c", "cpp", "rust"})
      ->Add("sdk", &flags->sdk, "Installation prefix of the SDK, if it differs from that of keywayctl.");
  make->Explain(
      "<kind> is storage, log, storage-wrapper, log-wrapper, transport, api, auth, login, admission or metrics.\nThe command "
      "creates the directory <name> with a plugin that builds and runs without changes.");
}

}  // namespace keyway::ctl
