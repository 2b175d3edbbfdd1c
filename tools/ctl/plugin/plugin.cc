// SPDX-License-Identifier: Apache-2.0
//
// plugin list, plugin inspect: of files, and of a running node. plugin check: of a file.

#include <algorithm>
#include <filesystem>

#include "cli/etcd_names.h"
#include "commands.h"
#include "client/http_get.h"
#include "layout/programs.h"
#include "output/json.h"
#include "host/common/installation.h"
#include "output/output.h"
#include "plugin/plugin_check.h"
#include "plugin/plugin_package.h"
#include "plugin/plugin_try.h"
#include "site/sites.h"

namespace keyway::ctl {
namespace {

Json ManifestJson(const std::string& path, const Manifest& manifest) {
  return {{"file", path},
          {"id", manifest.id},
          {"version", manifest.version},
          {"abi", manifest.FormatAbi()},
          {"license", manifest.license},
          {"stability", manifest.stability},
          {"provides", manifest.provides},
          {"needs", manifest.needs}};
}

int RunList(const Context& context, const std::string& given) {
  const std::string directory = given.empty() ? FindPluginDirectory() : given;
  std::error_code error;
  std::vector<std::string> names;
  for (const auto& entry : std::filesystem::directory_iterator(directory, error)) {
    if (entry.path().extension() == ".so") names.push_back(entry.path().filename());
  }
  if (given.empty() && layout::IsStandaloneExecutable()) {
    Advise("The bundled plugins are built into this program. `plugin list --running` lists those of a node.");
    Advise("For storage-rocksdb and transport-grpc, " + layout::AdviseInstalling("keyway") + ".");
    if (error == std::errc::no_such_file_or_directory) error.clear();
  }
  if (error) return Fail(kError, "cannot read the directory \"" + directory + "\": " + error.message());
  std::sort(names.begin(), names.end());
  Json json = Json::array();
  Table table({"ID", "VERSION", "ABI", "STABILITY", "LICENSE", "PROVIDES", "FILE"});
  int code = kOk;
  for (const std::string& name : names) {
    const std::string path = directory + "/" + name;
    const auto manifests = ReadLibraryManifests(path);
    if (!manifests.ok()) {
      code = Fail(kError, path + ": " + MessageOf(manifests.status()));
      continue;
    }
    const Manifest& manifest = manifests->front();
    json.push_back(ManifestJson(path, manifest));
    table.Add({manifest.id, manifest.version, manifest.FormatAbi(), manifest.stability, manifest.license,
               Joined(manifest.provides, ", "), name});
  }
  if (context.flags.is_json()) {
    PrintJson(json);
  } else {
    Print(context.flags.wants_table(true) ? table.ToString() : table.ToLines());
  }
  return code;
}

int RunInspect(const Context& context, const std::string& path, bool load) {
  const auto manifests = ReadLibraryManifests(path);
  if (!manifests.ok()) return Fail(kError, path + ": " + MessageOf(manifests.status()));
  const Manifest& manifest = manifests->front();
  PluginReport report;
  if (load) CheckLoaded(path, {}, &report);
  // Which options it wants is what is asked here: without them it need not be of use.
  std::erase_if(report.findings, [](const PluginFinding& finding) { return finding.check == "create"; });
  if (!report.is_ok()) return Fail(kError, path + ": " + report.FirstWrong());
  if (context.flags.is_json()) {
    Json out = ManifestJson(path, manifest);
    if (load) out["plugins"] = report.plugins;
    PrintJson(out);
    return kOk;
  }
  Table table({"FIELD", "VALUE"});
  table.Add({"id", manifest.id});
  table.Add({"version", manifest.version});
  table.Add({"abi", manifest.FormatAbi()});
  table.Add({"license", manifest.license});
  table.Add({"stability", manifest.stability});
  table.Add({"provides", Joined(manifest.provides, ", ")});
  table.Add({"needs", Joined(manifest.needs, ", ")});
  const bool as_table = context.flags.wants_table(true);
  Print(as_table ? table.ToString() : table.ToLines());
  if (!load) return kOk;
  for (const Json& plugin : report.plugins) {
    Table options({"OPTION", "TYPE", "DEFAULT", "MEANING"});
    for (const Json& field : plugin["options"]) {
      options.Add({field["key"], field["type"],
                   field["given_by_host"].get<bool>() ? "(set by the node)"
                   : field["default"].is_null()       ? "(required)"
                                                      : field["default"].get<std::string>(),
                   field["doc"].get<std::string>() + (field["live"] == "cluster" ? " Live, also as a cluster setting."
                                                      : field["live"] == "reload" ? " Live, by a reload."
                                                                                  : "")});
    }
    PrintLine("");
    PrintLine("options of " + plugin["id"].get<std::string>() + ":");
    Print(as_table ? options.ToString() : options.ToLines());
  }
  return kOk;
}

int RunCheck(const Context& context, const std::string& path, const std::vector<std::string>& options,
             bool json) {
  const PluginReport report = CheckPlugin(path, options);
  Json findings = Json::array();
  for (const PluginFinding& finding : report.findings) {
    findings.push_back({{"check", finding.check}, {"ok", finding.is_ok}, {"text", finding.text}});
    if (!json && !context.flags.is_json()) {
      PrintLine((finding.is_ok ? "ok     " : "wrong  ") + finding.check + ": " + finding.text);
    }
  }
  if (json || context.flags.is_json()) {
    PrintJson({{"file", path}, {"ok", report.is_ok()}, {"findings", findings}});
  }
  return report.is_ok() ? kOk : kError;
}

// ---- of a running node -----------------------------------------------------------------------------

bool ListsOptions(const Json& inventory) {
  return std::any_of(inventory["plugins"].begin(), inventory["plugins"].end(),
                     [](const Json& plugin) { return !plugin.value("options", Json()).empty(); });
}

// The page needs no login, so it has no options while authentication is enabled. The member reports them to root.
void AddReportedOptions(const Context& context, const std::string& endpoint, Json* inventory) {
  keywaypb::InspectClusterResponse cluster;
  Client client(AllowLocalLogin(context), {endpoint});
  if (client.Call(kInspectSites, keywaypb::InspectClusterRequest(), &cluster) != kOk) return;
  for (const keywaypb::MemberReport& member : cluster.members()) {
    if (member.member().id() != cluster.header().member_id()) continue;
    for (Json& plugin : (*inventory)["plugins"]) {
      const auto reported =
          std::ranges::find(member.plugins(), plugin.value("section", ""), &keywaypb::PluginInfo::section);
      if (reported == member.plugins().end()) continue;
      for (const keywaypb::PluginOption& option : reported->options()) {
        const std::vector<std::string> values(option.values().begin(), option.values().end());
        plugin["options"].push_back({{"key", option.key()},
                                     {"value", values.size() == 1 ? Json(values.front()) : Json(values)},
                                     {"is_default", option.is_default()}});
      }
    }
  }
}

// Fetches GET /keyway/plugins of the first endpoint that answers.
int FetchRunning(const Context& context, bool wants_options, Json* out) {
  std::string reasons;
  for (const std::string& endpoint : context.flags.endpoints) {
    std::string body, error;
    const int code = HttpGet(context, endpoint, "/keyway/plugins", &body, &error);
    if (code == kOk) {
      *out = Json::parse(body, nullptr, false);
      if (!out->is_object() || !(*out)["plugins"].is_array())
        return Fail(kError, "endpoint " + endpoint + ": /keyway/plugins did not return a list of plugins");
      if (wants_options && !ListsOptions(*out)) AddReportedOptions(context, endpoint, out);
      return kOk;
    }
    reasons += (reasons.empty() ? "" : "; ") + error;
  }
  return Fail(kBadConnection, reasons);
}

std::string JoinedJson(const Json& texts) {
  if (!texts.is_array()) return texts.is_string() ? texts.get<std::string>() : texts.dump();
  return Joined(texts.get<std::vector<std::string>>(), ", ");
}

int RunListRunning(const Context& context) {
  Json json;
  if (const int code = FetchRunning(context, context.flags.is_json(), &json); code != kOk) return code;
  if (context.flags.is_json()) {
    PrintJson(json);
    return kOk;
  }
  Table table({"SECTION", "ID", "VERSION", "ABI", "STABILITY", "LICENSE", "PROVIDES"});
  for (const Json& plugin : json["plugins"]) {
    table.Add({plugin.value("section", ""), plugin.value("id", ""), plugin.value("version", ""),
               plugin.value("abi", ""), plugin.value("stability", ""), plugin.value("license", ""),
               JoinedJson(plugin["provides"])});
  }
  Print(context.flags.wants_table(true) ? table.ToString() : table.ToLines());
  return kOk;
}

// `name` is a section such as "storage" or "api[1]", or an id.
int RunInspectRunning(const Context& context, const std::string& name) {
  Json json;
  if (const int code = FetchRunning(context, /*wants_options=*/true, &json); code != kOk) return code;
  const bool as_table = context.flags.wants_table(true);
  std::string names;
  for (const Json& plugin : json["plugins"]) {
    const std::string section = plugin.value("section", ""), id = plugin.value("id", "");
    names += (names.empty() ? "" : ", ") + section + " (" + id + ")";
    if (name != section && name != id) continue;
    if (context.flags.is_json()) {
      PrintJson(plugin);
      return kOk;
    }
    Table table({"FIELD", "VALUE"});
    for (const char* key : {"section", "id", "version", "abi", "license", "stability", "provides", "needs"}) {
      table.Add({key, plugin.contains(key) ? JoinedJson(plugin[key]) : ""});
    }
    Print(as_table ? table.ToString() : table.ToLines());
    if (!ListsOptions(json)) {
      PrintLine("\nOnly the role root may see the options.");
      return kOk;
    }
    Table options({"OPTION", "VALUE", "FROM"});
    for (const Json& option : plugin["options"]) {
      const uint64_t line = option.value("line", uint64_t{0});
      // A cluster setting has the largest line number.
      const std::string place = line == UINT32_MAX ? "cluster setting" : "line " + std::to_string(line);
      const char* const origin = option.value("is_default", true) ? "default" : "configured";
      options.Add({option.value("key", ""), JoinedJson(option["value"]), line == 0 ? origin : place});
    }
    PrintLine("");
    PrintLine("options in effect:");
    Print(as_table ? options.ToString() : options.ToLines());
    return kOk;
  }
  return Fail(kError, "the node runs no plugin \"" + name + "\"; it runs " + names);
}

}  // namespace

void AddPluginCommands(Command* root, const Context* context) {
  Command* const plugin = root->Add("plugin", "Create, test, package and inspect plugins");
  plugin->SetOutput(Command::Output::kJson);
  auto list_running = std::make_shared<bool>(false);
  Command* const list = plugin->Add(
      "list [directory]", "List the plugins in a directory or on a running node",
      [=](const Arguments& words) {
        if (words.size() > 1)
          return Fail(kBadArguments, "plugin list accepts at most one argument, a directory");
        return *list_running ? RunListRunning(*context) : RunList(*context, words.empty() ? "" : words[0]);
      });
  list->Explain("The default directory is ../lib/keyway/plugins, relative to keywayctl.");
  list->Add("running", list_running.get(), "List the plugins that the node at --endpoints has loaded.");
  auto load = std::make_shared<bool>(false);
  auto inspect_running = std::make_shared<bool>(false);
  plugin
      ->Add(
          "inspect <file, section or plugin ID>", "Show a plugin's manifest and options",
          [=](const Arguments& words) {
            if (words.size() != 1)
              return Fail(
                  kBadArguments,
                  "plugin inspect needs one argument: a library, or with --running a section or a plugin ID");
            return *inspect_running ? RunInspectRunning(*context, words[0])
                                    : RunInspect(*context, words[0], *load);
          })
      ->Add("running", inspect_running.get(),
            "Inspect a section or plugin ID of the node at --endpoints, with the options in effect.")
      ->Add("load", load.get(),
            "Load the library in a child process to list its options. This runs its code: use it only on "
            "files you trust.");
  AddPluginNewCommand(plugin);
  AddPluginBuildCommand(plugin);
  AddPluginDevCommand(plugin);
  AddPluginPackageCommand(plugin);
  auto options = std::make_shared<std::vector<std::string>>();
  auto json = std::make_shared<bool>(false);
  Command* const check = plugin->Add(
      "check <file>", "Check that a plugin library is well-formed and loads", [=](const Arguments& words) {
        if (words.size() != 1)
          return Fail(kBadArguments, "plugin check needs one argument, the plugin's library");
        return RunCheck(*context, words[0], *options, *json);
      });
  check->Explain(
      "Checks the manifest, ABI version, exported symbols and library dependencies. Then loads the plugin in "
      "a child\nprocess and checks its options and mandatory functions. Each check prints one line that "
      "starts with \"ok\" or\n\"wrong\". The exit status is 0 only if all checks pass.");
  check->Add("option", options.get(),
             "Set a plugin option as KEY=VALUE, if the plugin requires it. May be repeated.");
  check->Add("json", json.get(), "Print JSON. The same as -w json.");
  AddPluginTryCommands(plugin, context);
}

}  // namespace keyway::ctl
