// SPDX-License-Identifier: Apache-2.0
#include "plugin/plugin_check.h"

#include <dlfcn.h>
#include <gnu/libc-version.h>
#include <poll.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <cstdio>
#include <cstring>
#include <sstream>

#include "cli/context.h"
#include "layout/disk_files.h"
#include "plugin/elf_file.h"
#include "host/auth/identity_mapping.h"
#include "kernel/plugin/faults.h"
#include "keyway/descriptor.h"
#include "keyway/slice.hpp"
#include "host/common/installation.h"
#include "output/output.h"
#include "sdk/validator/plugin_options.h"

namespace keyway::ctl {
namespace {

constexpr int kLoadTimeoutMs = 5000;
constexpr size_t kReportBytesMax = 4 << 20;

std::string Text(const char* maybe_text) { return maybe_text == nullptr ? "" : maybe_text; }

// ---- in the child: each line of the answer is told at once, so that a crash leaves what came before it ----------

int answer_fd = -1;

void Tell(const Json& line) {
  const std::string text = line.dump(-1, ' ', false, Json::error_handler_t::replace) + "\n";
  if (!layout::WriteAll(answer_fd, text)) _exit(0);
}
void TellStep(const std::string& step) { Tell({{"step", step}}); }
void TellFinding(const std::string& check, bool is_ok, const std::string& text) {
  Tell({{"check", check}, {"ok", is_ok}, {"text", text}});
}

// Runs a check of keyway/descriptor.h. Returns whether all is well.
template <typename Check>
bool TellFaults(const std::string& name, const std::string& good, Check check) {
  struct Told {
    const std::string& name;
    size_t count = 0;
  } told{name};
  const kw_faults faults = {&told, [](void* self, const kw_config_item*, const char* text) {
                              Told& told = *static_cast<Told*>(self);
                              TellFinding(told.name, false, text);
                              ++told.count;
                            }};
  check(&faults);
  if (told.count == 0 && !good.empty()) TellFinding(name, true, good);
  return told.count == 0;
}

// A host whose services are there, and must not be used yet.
#ifdef __clang__
[[clang::no_sanitize("function")]]  // It stands in for functions of every type, and never returns.
#endif
void UsedInCreate() {
  TellFinding(
      "create", false,
      "create() uses a service of the host. It may look services up, but must not call them before start()");
  _exit(0);
}

// `host->self` is the table of keyway.inner/1, whose interface a wrapper may read in create().
const void* GiveUnusable(const kw_host* host, const char* service_id) {
  if (std::strcmp(service_id, KW_INNER) == 0) return host->self;
  struct Service {
    uint32_t size, reserved;
    void (*functions[64])();
  };
  static Service service;
  service.size = sizeof service;
  std::fill(std::begin(service.functions), std::end(service.functions), &UsedInCreate);
  return kw_is_known_service(service_id) ? &service : nullptr;
}

// `maybe_wrapped` is the interface that an instance of a wrapper gives. It is NULL for other plugins.
void CheckInstance(const kw_descriptor& plugin, std::vector<std::string> given, const char* maybe_wrapped) {
  const std::string id = plugin.id;
  for (size_t i = 0; i < plugin.field_count; ++i) {
    const kw_config_field& field = plugin.fields[i];
    const std::string begin = std::string(field.key) + "=";
    const bool is_given = std::any_of(given.begin(), given.end(),
                                      [&](const std::string& one) { return one.starts_with(begin); });
    if (!is_given && field.fallback == nullptr) given.push_back(begin + AnyValue(field, "/nonexistent"));
  }
  PluginOptions options;
  if (const std::string fault = ReadOptions(plugin, given, &options); !fault.empty()) {
    return TellFinding("options", false, id + ": " + fault);
  }
  std::vector<kw_config_item> items;
  for (const auto& [key, value] : options) items.push_back({key.c_str(), Slice(value), 0, 0});
  kw_inner inner = {
      sizeof(kw_inner),
      KW_INNER_HAS_DIR,
      nullptr,
      maybe_wrapped,
      [](const kw_inner*, const char*, kw_plugin**, kw_error*) { return UsedInCreate(), int32_t{0}; },
      [](const kw_inner*, kw_plugin*) { UsedInCreate(); }};
  const kw_host host = {sizeof(kw_host), KW_ABI_MAJOR, KW_ABI_MINOR, &inner, "keywayctl", GiveUnusable};
  kw_plugin* instance = nullptr;
  kw_error error = {};
  error.size = sizeof error;
  TellStep("create() of " + id);
  const int32_t code = plugin.create(&host, items.data(), items.size(), &instance, &error);
  if (code != KW_OK) {
    return TellFinding("create", false,
                       id + ": create() fails with code " + std::to_string(code) + ": " + Text(error.text) +
                           "; if it needs options, give them as --option KEY=VALUE");
  }
  if (!TellFaults("create", id + ": create() returns an instance",
                  [&](const kw_faults* faults) { kw_check_instance(instance, faults); }))
    return;
  for (size_t i = 0; plugin.provides[i] != nullptr && i < KW_IDS_MAX; ++i) {
    const char* const interface_id = plugin.provides[i];
    if (!kw_is_known_interface(interface_id)) continue;
    if (maybe_wrapped != nullptr && std::strcmp(interface_id, maybe_wrapped) != 0) continue;
    TellStep("get() of " + id);
    const void* const table = instance->get(instance, interface_id);
    // Also where it has no functions, and the check below none to miss.
    if (table == nullptr) {
      TellFinding("functions", false, std::string(interface_id) + ": get() returned no function table");
      continue;
    }
    TellFaults("functions", std::string(interface_id) + ": all mandatory functions are present",
               [&](const kw_faults* faults) { kw_check_table(interface_id, table, faults); });
  }
  if (kw_live_options(&plugin) != nullptr) {
    TellStep("get() of " + id);
    const void* const table = instance->get(instance, KW_LIVE);
    TellFaults("functions", KW_LIVE ": all mandatory functions are present",
               [&](const kw_faults* faults) { kw_check_table(KW_LIVE, table, faults); });
  }
  TellStep("destroy() of " + id + ", without a start()");
  instance->destroy(instance);
}

// Returns "cluster" or "reload" for a live option, and null for an option that takes a restart.
Json DescribeLiveScope(const kw_descriptor& plugin, const char* key) {
  const kw_live_option* const live = kw_find_live_option(&plugin, key);
  const bool is_authenticator = kw_has_id(plugin.provides, KW_AUTHENTICATOR) != 0;
  if (live == nullptr && is_authenticator && IdentityMapping::IsLiveOption(plugin, key)) return "cluster";
  if (live == nullptr) return nullptr;
  return (live->flags & KW_LIVE_CLUSTER) != 0 ? "cluster" : "reload";
}

Json Described(const kw_descriptor& plugin) {
  Json fields = Json::array();
  for (size_t i = 0; i < plugin.field_count; ++i) {
    const kw_config_field& field = plugin.fields[i];
    const kw_host_key* const own = kw_find_host_key(field.key, plugin.provides);
    fields.push_back({{"key", field.key},
                      {"type", field.type},
                      {"default", field.fallback == nullptr ? Json(nullptr) : Json(field.fallback)},
                      {"given_by_host", own != nullptr},
                      {"live", DescribeLiveScope(plugin, field.key)},
                      {"doc", Text(field.doc)}});
  }
  return {{"id", plugin.id}, {"version", plugin.version}, {"options", fields}};
}

void RunChild(const std::string& path, const std::vector<Manifest>& manifests,
              const std::vector<std::string>& options) {
  // A name without a slash would be looked for in the library path.
  const std::string file = path.find('/') == std::string::npos ? "./" + path : path;
  TellStep("loading it");
  void* const library = dlopen(file.c_str(), RTLD_NOW | RTLD_LOCAL);
  if (library == nullptr) return TellFinding("load", false, Text(dlerror()));
  const auto function = reinterpret_cast<const kw_entry* (*)()>(dlsym(library, KW_PLUGIN_ENTRY_SYMBOL));
  if (function == nullptr) {
    return TellFinding("load", false,
                       "it has no function " KW_PLUGIN_ENTRY_SYMBOL "; write KW_PLUGIN_ENTRY(name) { ... }");
  }
  TellStep(KW_PLUGIN_ENTRY_SYMBOL "()");
  const kw_entry* const entry = function();
  TellStep("reading its descriptor");
  if (!TellFaults("descriptor", "IDs, versions and options are valid",
                  [&](const kw_faults* faults) { CheckPluginEntry(entry, faults); }))
    return;
  std::vector<const char*> texts;
  for (const Manifest& one : manifests) texts.push_back(one.text.c_str());
  TellFaults("manifest and descriptor", "they match",
             [&](const kw_faults* faults) { kw_check_manifests(texts.data(), texts.size(), entry, faults); });
  for (size_t i = 0; i < entry->plugin_count; ++i) {
    const kw_descriptor& plugin = *entry->plugins[i];
    Tell({{"plugin", Described(plugin)}});
    if (kw_has_id(plugin.needs, KW_INNER) == 0) {
      CheckInstance(plugin, options, nullptr);
      continue;
    }
    for (const char* const interface_id : {KW_KV_STORE, KW_LOG_STORE}) {
      if (kw_has_id(plugin.provides, interface_id) != 0) CheckInstance(plugin, options, interface_id);
    }
  }
}

// ---- in this process ------------------------------------------------------------------------------------------

// All that the child writes until its end or the deadline. Returns whether it ended in time.
bool ReadAnswer(int fd, std::string* answer) {
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::milliseconds(kLoadTimeoutMs);
  while (answer->size() < kReportBytesMax) {
    const auto left =
        std::chrono::duration_cast<std::chrono::milliseconds>(deadline - std::chrono::steady_clock::now());
    pollfd polled = {fd, POLLIN, 0};
    if (left.count() <= 0 || poll(&polled, 1, static_cast<int>(left.count())) <= 0) return false;
    char bytes[4096];
    const ssize_t got = read(fd, bytes, sizeof bytes);
    if (got <= 0) return true;
    answer->append(bytes, static_cast<size_t>(got));
  }
  return false;
}

// A node refuses those of another ABI before any code of them runs.
void CheckAbi(const std::vector<Manifest>& manifests, PluginReport* report) {
  for (const Manifest& one : manifests) {
    const absl::Status status = keyway::CheckAbi(one);
    const std::string fit = one.id + " needs " + one.FormatAbi() + ", this Keyway offers " +
                            std::to_string(KW_ABI_MAJOR) + "." + std::to_string(KW_ABI_MINOR);
    report->findings.push_back({"ABI", status.ok(), status.ok() ? fit : MessageOf(status)});
  }
}

}  // namespace

bool PluginReport::is_ok() const { return FirstWrong().empty(); }

std::string PluginReport::FirstWrong() const {
  for (const PluginFinding& finding : findings) {
    if (!finding.is_ok) return finding.text;
  }
  return "";
}

void CheckLoaded(const std::string& path, const std::vector<std::string>& options, PluginReport* report) {
  const auto fail = [&](const std::string& text) { report->findings.push_back({"load", false, text}); };
  const auto read = ReadLibraryManifests(path);
  if (!read.ok()) return fail(MessageOf(read.status()));
  const std::vector<Manifest>& manifests = *read;
  PluginReport abi;
  CheckAbi(manifests, &abi);
  report->findings.insert(report->findings.end(), abi.findings.begin(), abi.findings.end());
  if (!abi.is_ok()) return;
  int pipe_fds[2];
  if (pipe(pipe_fds) != 0) return fail(std::strerror(errno));
  const pid_t child = fork();
  if (child < 0) return fail(std::strerror(errno));
  if (child == 0) {
    close(pipe_fds[0]);
    answer_fd = pipe_fds[1];
    // An exception must abort the child, and not unwind into the copy of the parent's stack.
    [&]() noexcept { RunChild(path, manifests, options); }();
    Tell({{"end", true}});
    _exit(0);
  }
  close(pipe_fds[1]);
  std::string answer;
  const bool is_in_time = ReadAnswer(pipe_fds[0], &answer);
  close(pipe_fds[0]);
  if (!is_in_time) kill(child, SIGKILL);
  int status = 0;
  waitpid(child, &status, 0);
  std::string step;
  bool is_ended = false;
  std::istringstream lines(answer);
  for (std::string text; std::getline(lines, text);) {
    const Json line = Json::parse(text, nullptr, false);
    if (line.is_discarded()) break;
    if (line.contains("step")) step = line["step"];
    if (line.contains("plugin")) report->plugins.push_back(line["plugin"]);
    if (line.contains("check")) report->findings.push_back({line["check"], line["ok"], line["text"]});
    is_ended = is_ended || line.contains("end");
  }
  if (!is_in_time) return fail(step + " took longer than 5 s");
  if (WIFSIGNALED(status)) return fail(step + " crashed: " + strsignal(WTERMSIG(status)));
  if (!is_ended && report->is_ok()) fail(step + " ended the process");
}

PluginReport CheckPlugin(const std::string& path, const std::vector<std::string>& options) {
  PluginReport report;
  const auto add = [&](const char* check, bool is_ok, const std::string& text) {
    report.findings.push_back({check, is_ok, text});
  };
  const auto manifests = ReadLibraryManifests(path);
  ElfFile file;
  std::string error = MessageOf(manifests.status());
  if (error.empty()) error = ReadElf(path, &file);
  if (!error.empty()) {
    add("manifest", false, error);
    return report;
  }
  for (const Manifest& one : *manifests) {
    add("manifest", true, one.id + " " + one.version + ", provides " + Joined(one.provides, ", "));
  }
  const std::vector<std::string> wanted = {KW_PLUGIN_ENTRY_SYMBOL};
  std::vector<std::string> others = file.exported;
  std::erase(others, wanted[0]);
  add("exported symbols", file.exported == wanted,
      file.exported == wanted ? "only " + wanted[0]
      : others.empty()        ? wanted[0] + " is missing; write KW_PLUGIN_ENTRY(name) { ... }"
                       : std::to_string(others.size()) + " besides " + wanted[0] + ", such as " + others[0] +
                             ", which could clash with symbols of other plugins; link with "
                             "-Wl,--version-script=$(pkg-config --variable=version_script keyway)");
  add("text relocations", !file.has_text_relocations,
      file.has_text_relocations
          ? "the loader has to patch its code, which hardened systems forbid; compile with -fPIC"
          : "none");
  add("run path", true,
      file.run_path.empty() ? "none"
                            : file.run_path +
                                  " is searched for libraries first, on every machine that the plugin is "
                                  "copied to; `keywayctl dist build` bundles the libraries instead");
  for (const std::string& needed : file.needed) {
    if (needed.find('/') == std::string::npos) continue;
    add("library names", false,
        needed +
            " is required by its path; link that library with -Wl,-soname,NAME, and then relink the plugin");
  }
  std::vector<std::string> missing;
  error = FindMissing(path, &missing);
  add("libraries", error.empty() && missing.empty(),
      !error.empty()    ? error
      : missing.empty() ? "all are found: " + Joined(file.needed, ", ")
                        : "not found: " + Joined(missing, ", ") + "; install them, or link them statically");
  const std::string own = gnu_get_libc_version();
  const bool is_newer = IsNewer(file.glibc, own);
  add("glibc", !is_newer,
      "needs " + (file.glibc.empty() ? "no version" : file.glibc + " or later") + "; this machine has " +
          own + (is_newer ? "; build the plugin on the oldest system that it must run on" : ""));
  if (missing.empty()) CheckLoaded(path, options, &report);
  return report;
}

}  // namespace keyway::ctl
