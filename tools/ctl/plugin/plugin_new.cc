// SPDX-License-Identifier: Apache-2.0
//
// plugin new: the files of a plugin that works, from the templates of the SDK (sdk/templates).
#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <format>
#include <fstream>
#include <iterator>
#include <map>
#include <vector>

#include "absl/strings/str_replace.h"
#include "commands.h"
#include "host/common/installation.h"
#include "layout/programs.h"
#include "output/output.h"
#include "output/result.h"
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

using ProjectFiles = std::map<fs::path, std::string>;  // The content of each file.

// Adds the files of the template `from`, and those of its folders if `with_folders`.
void AddTemplateFiles(const fs::path& from, bool with_folders, const fs::path& to, const Words& words,
                      ProjectFiles* files) {
  if (!fs::exists(from)) return;
  for (const fs::directory_entry& entry : fs::directory_iterator(from)) {
    const fs::path target = to / absl::StrReplaceAll(entry.path().filename().string(), words);
    if (entry.is_directory()) {
      if (with_folders) AddTemplateFiles(entry.path(), true, target, words, files);
      continue;
    }
    std::ifstream in(entry.path(), std::ios::binary);
    if (!in) throw fs::filesystem_error("cannot read", entry.path(), std::make_error_code(std::errc::io_error));
    (*files)[target] = absl::StrReplaceAll(std::string(std::istreambuf_iterator<char>(in), {}), words);
  }
}

bool HasTemplateText(const fs::path& file, const std::string& text) {
  std::error_code error;
  if (!fs::is_regular_file(file, error)) return false;
  std::ifstream in(file, std::ios::binary);
  return in && std::string(std::istreambuf_iterator<char>(in), {}) == text;
}

// An existing directory is never written to. It is accepted if an earlier run has created the same files in it.
int CreateProject(const std::string& name, const ProjectFiles& files) {
  const bool is_new = !fs::exists(fs::symlink_status(name)) && fs::create_directory(name);
  for (const auto& [file, text] : files) {
    if (is_new) {
      std::error_code error;
      fs::create_directories(file.parent_path(), error);
      std::ofstream out(file, std::ios::binary);
      if ((out << text).flush()) continue;
      const std::string reason = std::strerror(errno);
      fs::remove_all(name, error);
      return Fail(kError, std::format("cannot write {}: {}", file.string(), reason));
    }
    if (!HasTemplateText(file, text)) {
      return Fail(kError, std::format("{} already exists, and {} is missing or differs from the template: choose "
                                      "another name or remove the directory",
                                      name, file.string()));
    }
  }
  RecordChange(is_new);
  Json paths = Json::array();
  for (const auto& [file, text] : files) {
    PrintLine(file.string());
    paths.push_back(file.string());
  }
  AddToResult({{"directory", name}, {"files", paths}});
  return kOk;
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
  const std::string id = absl::StrReplaceAll(name, {{"-", "_"}, {".", "_"}});
  const Words words = {{"@NAME@", name}, {"@ID@", id}, {"PLUGIN_ID", id}, {"@KIND@", kind}};
  ProjectFiles files;
  AddTemplateFiles(templates / "common", false, name, words, &files);
  AddTemplateFiles(templates / "common" / flags.language, true, name, words, &files);
  AddTemplateFiles(templates / kind / flags.language, true, name, words, &files);
  if (const int code = CreateProject(name, files); code != kOk) return code;
  if (flags.language == "rust") {
    RecordChange(!fs::exists(fs::path(name) / kRustSdkLink));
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
  make->SetOutput(Command::Output::kResult);
  make->Add("lang", &flags->language, "Language of the plugin: c, cpp or rust.")
      ->OfferValues({"c", "cpp", "rust"})
      ->Add("sdk", &flags->sdk, "Installation prefix of the SDK, if it differs from that of keywayctl.");
  make->Explain(
      "<kind> is storage, log, storage-wrapper, log-wrapper, transport, api, auth, login, admission or metrics.\nThe command "
      "creates the directory <name> with a plugin that builds and runs without changes.");
}

}  // namespace keyway::ctl
