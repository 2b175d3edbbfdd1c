// SPDX-License-Identifier: Apache-2.0
//
// Messages name the plugin, its section and its line, since they are all that an operator sees of a node
// that does not start.
#include "host/plugins/plugin_set.h"

#include <algorithm>
#include <cstring>
#include <exception>
#include <map>
#include <utility>

#include "absl/strings/cord.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "kernel/base/check.h"
#include "kernel/base/thread_role.h"
#include "host/plugins/inventory.h"
#include "kernel/plugin/faults.h"
#include "kernel/plugin/manifest.h"
#include "host/plugins/option_faults.h"
#include "host/plugins/traced_plugin.h"
#include "keyway/error.hpp"
#include "layout/programs.h"

namespace keyway {
namespace {

constexpr char kCheckerId[] = "check-host";

// The interface that a section's plugin must provide.
const char* InterfaceOf(std::string_view kind) {
  if (kind == "storage") return KW_KV_STORE;
  if (kind == "log") return KW_LOG_STORE;
  if (kind == "transport") return KW_TRANSPORT;
  if (kind == "auth") return KW_AUTHENTICATOR;
  if (kind == "metrics") return KW_OBSERVER;
  if (kind == "observer") return KW_REQUEST_OBSERVER;
  if (kind == "http") return KW_HTTP_HANDLER;
  if (kind == "admission") return KW_ADMISSION;
  if (kind == "backup") return KW_BACKUP;
  return KW_API;
}

bool IsRecorder(const PluginSection& section, const kw_descriptor& descriptor) {
  return section.kind == "metrics" && kw_has_id(descriptor.provides, KW_RECORDER) != 0;
}

// The checker's options are those of the kernel's section.
const Options& CheckerOptions(const Config& config) {
  static const Options kNone;
  for (const Config::KernelSection& section : config.kernel_sections) {
    if (section.label == "check") return section.options;
  }
  return kNone;
}

const char* CodeName(int32_t code) {
  constexpr const char* kNames[] = {
      "OK",        "CANCELLED",      "UNKNOWN",           "INVALID_ARGUMENT",   "DEADLINE_EXCEEDED",
      "NOT_FOUND", "ALREADY_EXISTS", "PERMISSION_DENIED", "RESOURCE_EXHAUSTED", "FAILED_PRECONDITION",
      "ABORTED",   "OUT_OF_RANGE",   "UNIMPLEMENTED",     "INTERNAL",           "UNAVAILABLE",
      "DATA_LOSS", "UNAUTHENTICATED"};
  return code >= 0 && code < static_cast<int32_t>(std::size(kNames)) ? kNames[code] : "UNKNOWN";
}

// An exception out of a plugin breaks the ABI; on the control path it can still be told.
template <typename Call>
int32_t Guarded(kw_error* error, Call call) {
  std::string what = "something that is not a std::exception";
  try {
    return call();
  } catch (const std::exception& exception) {
    what = exception.what();
  } catch (...) {
  }
  *error = NoError();
  const std::string text =
      absl::StrCat("it threw an exception, which the ABI forbids (rule no-exception): ", what);
  std::strncpy(error->text, text.c_str(), sizeof error->text - 1);
  return KW_INTERNAL;
}

}  // namespace

PluginSet::PluginSet(const Config* config, PluginLoader* loader, NodeServices* services)
    : config_(*config), loader_(*loader), services_(*services) {}

PluginSet::~PluginSet() {
  StopApis();
  Stop();
}

std::string PluginSet::NameOf(const Instance& instance) const {
  const PluginSection& section = *instance.section;
  const std::string name = instance.stack == nullptr ? section.plugin : instance.stack->Name();
  std::string text = absl::StrCat("plugin ", name, " ([", section.label, "], ", config_.file);
  if (section.place.line != 0) absl::StrAppend(&text, ":", section.place.line);
  return text.append(")");
}

// The payload of a status under this name is one byte, a FailureReason.
constexpr char kReasonPayload[] = "keyway/failure-reason";

FailureReason FailureReasonOf(const absl::Status& status) {
  const auto payload = status.GetPayload(kReasonPayload);
  return payload.has_value() ? static_cast<FailureReason>((*payload)[0]) : FailureReason::kOther;
}

absl::Status PluginSet::Failed(const Instance& instance, const std::string& what, int32_t code,
                               const kw_error& error) const {
  const size_t text_bytes = strnlen(error.text, sizeof error.text);
  const std::string text(error.text, text_bytes);
  absl::Status status(
      static_cast<absl::StatusCode>(code > 0 ? code : KW_INTERNAL),
      absl::StrCat(NameOf(instance), ": ", what, ": ", CodeName(code), text.empty() ? "" : ": ", text));
  const char reason = static_cast<char>(ClassifyPluginError(error));
  status.SetPayload(kReasonPayload, absl::Cord(absl::string_view(&reason, 1)));
  return status;
}

void PluginSet::Load(std::vector<ConfigError>* errors, const PluginSet* maybe_running) {
  KW_CHECK(instances_.empty());
  if (config_.check_level != "off") LoadChecker(errors);
  Advice advice = {{}, &warnings_};
  for (const MemberConfig& member : config_.members) {
    if (member.name == config_.name) advice.own_peer_urls = member.urls;
  }
  for (const PluginSection& section : config_.plugins) {
    auto fail = [&](std::string message) {
      errors->push_back({section.place, absl::StrCat(section.label, ".plugin: ", message)});
    };
    Instance& instance = instances_.emplace_back();
    instance.section = &section;
    absl::StatusOr<const kw_descriptor*> descriptor = loader_.Load(section.plugin);
    if (!descriptor.ok()) {
      fail(absl::StrCat(descriptor.status().message(), layout::AdviseOnMissingPlugin(section.plugin)));
      continue;
    }
    instance.descriptor = *descriptor;
    const Manifest manifest = ManifestOf(**descriptor);
    auto has = [](const std::vector<std::string>& list, std::string_view name) {
      return std::find(list.begin(), list.end(), name) != list.end();
    };
    const std::string wanted = InterfaceOf(section.kind);
    if (!has(manifest.provides, wanted) && !IsRecorder(section, **descriptor)) {
      std::string provided;
      for (const std::string& each : manifest.provides) {
        absl::StrAppend(&provided, provided.empty() ? "" : ", ", each);
      }
      fail(absl::StrCat("this section needs a plugin that provides ", wanted, "; ", manifest.id, " provides ",
                        provided));
      continue;
    }
    if (!AsksKernel(section) && has(manifest.needs, KW_KERNEL)) {
      fail(absl::StrCat(manifest.id, " needs " KW_KERNEL ", which is granted to [[api]] and [backup] only"));
      continue;
    }
    const size_t error_count = errors->size();
    instance.options = CheckPluginOptions(
        config_, section, {instance.descriptor->fields, instance.descriptor->field_count}, errors);
    if (errors->size() != error_count || !LoadStack(&instance, errors)) continue;
    if (const Instance* same = maybe_running == nullptr ? nullptr : maybe_running->FindSame(instance)) {
      instance.evidence_kinds = same->evidence_kinds;
      continue;
    }
    const Options checked = instance.stack == nullptr ? instance.options : instance.stack->OptionsForCheck();
    kw_error error = NoError();
    const int32_t code = Guarded(&error, [&] {
      FindOptionFaults(*instance.descriptor, section, checked, errors,
                       section.kind == "auth" ? &advice : nullptr);
      return KW_OK + 0;
    });
    if (code != KW_OK) fail(absl::StrCat(manifest.id, ": check: ", error.text));
  }
  CheckAuthenticators(errors);
  CheckLoginSections(errors);
  if (errors->empty()) CheckDirectories(errors);
}

const PluginSet::Instance* PluginSet::FindSame(const Instance& other) const {
  for (const Instance& own : instances_) {
    if (own.descriptor == other.descriptor &&
        std::ranges::equal(own.options.list, other.options.list, {}, &Option::values, &Option::values) &&
        std::ranges::equal(own.section->demands, other.section->demands, {}, &Demand::value, &Demand::value)) {
      return &own;
    }
  }
  return nullptr;
}

// Returns false if the section's own plugin is in the wrong place.
bool PluginSet::LoadStack(Instance* instance, std::vector<ConfigError>* errors) {
  const PluginSection& section = *instance->section;
  const std::string fault = CheckPlaceInStack(config_, section, *instance->descriptor, instance->options);
  if (!fault.empty()) {
    errors->push_back({section.place, absl::StrCat(section.label, ": ", fault)});
    return false;
  }
  if (section.wrappers.empty()) return true;
  instance->stack =
      std::make_unique<PluginStack>(config_, section, *instance->descriptor, instance->options, &services_);
  kw_error error = NoError();
  if (Guarded(&error, [&] { return instance->stack->Load(config_, &loader_, errors), KW_OK + 0; }) != KW_OK) {
    errors->push_back({section.place, absl::StrCat(section.label, ".wrapper: check: ", error.text)});
  }
  return true;
}

// Two audit logs in one folder rotate each other's files away.
void PluginSet::CheckDirectories(std::vector<ConfigError>* errors) const {
  std::map<absl::string_view, const PluginSection*> owners;
  for (const Instance& instance : instances_) {
    const Option* const dir = instance.options.Find("dir");
    if (dir == nullptr || dir->values.empty() || dir->values[0].empty()) continue;
    const PluginSection& section = *instance.section;
    const auto [at, is_first] = owners.emplace(absl::StripSuffix(dir->values[0], "/"), &section);
    if (is_first) continue;
    errors->push_back(
        {section.place, absl::StrCat(section.label, ".dir: \"", dir->values[0], "\" is the directory of ",
                                     at->second->label, " already; give each section its own dir")});
  }
}

uint32_t PluginSet::EvidenceKindsOf(const Instance& instance) {
  PluginHost host(&services_, instance.descriptor, "");
  const std::vector<kw_config_item> items = instance.options.Items();
  kw_error error = NoError();
  kw_authenticator table = {};
  Guarded(&error, [&] {
    kw_plugin* plugin = nullptr;
    const int32_t code = CreateTracedPlugin(*instance.descriptor, &plugin, [&] {
      return instance.descriptor->create(host.host(), items.data(), items.size(), &plugin, &error);
    });
    if (code != KW_OK || !CheckInstance(plugin).ok()) return code;
    if (!CompleteTable(plugin->get(plugin, KW_AUTHENTICATOR), &table).ok()) table.caps = 0;
    plugin->destroy(plugin);
    return code;
  });
  return table.caps;
}

void PluginSet::CheckAuthenticators(std::vector<ConfigError>* errors) {
  bool has_certificates = false;
  const PluginSection* final_verifier = nullptr;  // No certificate gets past it.
  const PluginSection* asked = nullptr;  // Each [auth] section is asked for the same certificates.
  for (Instance& instance : instances_) {
    const PluginSection& section = *instance.section;
    if (section.kind != "auth") continue;
    // One with errors has told them.
    uint32_t& kinds = instance.evidence_kinds;
    if (kinds == 0 && instance.descriptor != nullptr) kinds = EvidenceKindsOf(instance);
    if (kinds == 0) return;
    asked = &section;
    const auto fail = [&](const std::string& message) {
      errors->push_back({section.place, absl::StrCat(section.label, ".plugin: ", message)});
    };
    if ((kinds & KW_AUTH_EXTERNAL) != 0) IdentityMapping::Read(instance.options, section.label, errors);
    if ((kinds & KW_KNOWS(KW_EVIDENCE_X509)) != 0) {
      has_certificates = true;
      if (final_verifier != nullptr) {
        const std::string remedy = (kinds & KW_AUTH_CHAINS) != 0
                                       ? "move this section before that of " + final_verifier->plugin
                                       : "remove one of these sections";
        fail(absl::StrCat(section.plugin, " and ", final_verifier->plugin, " (line ",
                          final_verifier->place.line, ") both authenticate certificates, and ",
                          final_verifier->plugin, " passes none on; ", remedy));
      }
      if ((kinds & KW_AUTH_CHAINS) == 0) final_verifier = &section;
    }
    // Members get their certificates before the first peer URL of a running cluster moves to https://.
    const bool prepares_peer_tls =
        !instance.options.Text("peer_cert_file").empty() && instance.options.Text("cert_file").empty();
    if ((kinds & ((KW_KNOWS(KW_EVIDENCE_END) - 1) | KW_AUTH_LOGIN)) == KW_KNOWS(KW_EVIDENCE_X509) &&
        section.demands.empty() && !prepares_peer_tls) {
      fail(absl::StrCat(section.plugin,
                        " authenticates by certificate only, and no URL is https://, so it would "
                        "have no effect. Use https:// in [[api]] listen, or the plugin auth-password"));
    }
  }
  if (asked == nullptr || has_certificates) return;
  for (const Demand& demand : asked->demands) {
    errors->push_back(
        {demand.place, absl::StrCat(demand.label, " needs certificates, which ", asked->plugin,
                                    " does not provide; add [[auth]] with plugin = \"auth-mtls\"")});
  }
}

// A session names its section by the plugin and the name prefix, which are equal on all members.
void PluginSet::CheckLoginSections(std::vector<ConfigError>* errors) const {
  std::map<std::pair<std::string, std::string>, const PluginSection*> sections;
  for (const Instance& instance : instances_) {
    if ((instance.evidence_kinds & KW_AUTH_LOGIN) == 0) continue;
    const PluginSection& section = *instance.section;
    const std::string id = instance.descriptor->id;
    if (!IdentityMapping::IsLiveOption(*instance.descriptor, "login_timeout")) {
      errors->push_back({section.place, absl::StrCat(section.label, ".plugin: ", id, " has KW_AUTH_LOGIN, but "
                                                     "its options lack KW_LOGIN_FIELDS; add them and rebuild it")});
      continue;
    }
    const auto [first, is_new] = sections.emplace(std::pair(id, instance.options.Text("name_prefix")), &section);
    if (is_new) continue;
    errors->push_back({section.place, absl::StrCat(section.label, ".name_prefix: ", first->second->label,
                                                   " runs ", id, " with the same name_prefix, so their sessions "
                                                   "could not be told apart; give each section its own")});
  }
}

void PluginSet::LoadChecker(std::vector<ConfigError>* errors) {
  absl::StatusOr<const kw_descriptor*> descriptor = loader_.Load(kCheckerId);
  if (descriptor.ok()) {
    checker_.descriptor = *descriptor;
    return;
  }
  const Option* level = CheckerOptions(config_).Find("level");
  const uint32_t line = level == nullptr ? 0 : level->line;
  errors->push_back({{line, line == 0 ? 0u : 1u},
                     absl::StrCat("check.level: \"", config_.check_level, "\" needs the plugin ", kCheckerId,
                                  ", \"off\" does not: ", std::string(descriptor.status().message()))});
}

std::vector<Options> PluginSet::PluginOptions() const {
  std::vector<Options> all;
  for (const Instance& instance : instances_) {
    all.push_back(instance.options);
    if (instance.stack != nullptr) instance.stack->AddWrappersTo(&all.back());
  }
  return all;
}

std::span<const kw_config_field> PluginSet::FieldsOf(size_t index) const {
  const kw_descriptor* const descriptor = instances_[index].descriptor;
  if (descriptor == nullptr) return {};
  return {descriptor->fields, descriptor->field_count};
}

PluginInventory PluginSet::Inventory() const {
  std::vector<InventoryItem> items;
  for (const Instance& instance : instances_) {
    items.push_back({instance.section->label, ManifestOf(*instance.descriptor), instance.options});
    if (instance.stack != nullptr) instance.stack->AddWrappersTo(&items);
  }
  return {config_.check_level, std::move(items)};
}

std::vector<std::string> PluginSet::ListenClientUrls(std::string_view plugin_id) const {
  std::vector<std::string> urls;
  for (const Instance& instance : instances_) {
    if (instance.section->kind != "api") continue;
    if (!plugin_id.empty() && instance.descriptor->id != plugin_id) continue;
    const std::vector<std::string>& own = instance.options.Strings("listen");
    urls.insert(urls.end(), own.begin(), own.end());
  }
  return urls;
}

std::vector<const Role<kw_request_observer>*> PluginSet::RequestObservers() const {
  std::vector<const Role<kw_request_observer>*> all;
  for (const Instance& instance : instances_) {
    if (instance.section->kind == "observer") all.push_back(&instance.request_observer);
  }
  return all;
}

std::vector<std::pair<std::string, Role<kw_admission>>> PluginSet::AdmissionPlugins() const {
  std::vector<std::pair<std::string, Role<kw_admission>>> all;
  for (const Instance& instance : instances_) {
    if (instance.section->kind == "admission") all.emplace_back(instance.descriptor->id, instance.admission);
  }
  return all;
}

absl::Status PluginSet::Create() {
  KW_CHECK(services_.kernel != nullptr);  // create() may ask for it.
  thread_role = ThreadRole::kControl;
  if (checker_.descriptor != nullptr) {
    absl::Status started = StartChecker();
    if (!started.ok()) return started;
  }
  for (Instance& instance : instances_) {
    absl::Status created = CreateOne(&instance);
    if (!created.ok()) {
      DestroyAll();
      return created;
    }
  }
  services_.SetInventory(Inventory());
  return absl::OkStatus();
}

absl::Status PluginSet::StartChecker() {
  const kw_descriptor& descriptor = *checker_.descriptor;
  checker_.host = std::make_unique<PluginHost>(&services_, &descriptor, KW_SUPERVISOR);
  const std::vector<kw_config_item> items = CheckerOptions(config_).Items();
  kw_error error = NoError();
  kw_plugin* plugin = nullptr;
  const auto failed = [&](std::string_view why) {
    return absl::FailedPreconditionError(
        absl::StrCat("plugin ", kCheckerId, " ([check]): ", std::string(why)));
  };
  int32_t code = Guarded(&error, [&] {
    return descriptor.create(checker_.host->host(), items.data(), items.size(), &plugin, &error);
  });
  if (code != KW_OK) return failed(error.text);
  if (absl::Status checked = CheckInstance(plugin); !checked.ok()) {
    return failed(std::string(checked.message()));
  }
  code = Guarded(&error, [&] { return plugin->start(plugin, &error); });
  if (code != KW_OK) {
    plugin->destroy(plugin);
    return failed(error.text);
  }
  checker_.role.plugin = plugin;
  return CompleteTable(plugin->get(plugin, KW_CHECKER), &checker_.role.table);
}

absl::Status PluginSet::CreateOne(Instance* instance) {
  KW_CHECK(instance->descriptor != nullptr);
  KW_CHECK(instance->plugin == nullptr);
  const kw_descriptor* const descriptor = instance->descriptor;
  if (instance->host == nullptr) {
    instance->host =
        std::make_unique<PluginHost>(&services_, descriptor, AsksKernel(*instance->section) ? KW_KERNEL : "");
  }
  if (config_.encryption && (IsRecorder(*instance->section, *descriptor) ||
                             (instance->section->kind == "backup" && config_.encryption->covers_backups))) {
    instance->host->Offer(KW_KEYS, services_.keys);
  }
  kw_error error = NoError();
  kw_plugin* plugin = nullptr;
  const auto create = [this](const kw_descriptor& of, const kw_host* host, const Options& options,
                             kw_plugin** out, kw_error* failure) {
    const std::vector<kw_config_item> items = options.Items();
    const Role<kw_checker>& checker = checker_.role;
    return CreateTracedPlugin(of, out, [&] {
      if (checker.plugin == nullptr) return of.create(host, items.data(), items.size(), out, failure);
      return checker.table.create(checker.plugin, &of, host, items.data(), items.size(), out, failure);
    });
  };
  const int32_t code = Guarded(&error, [&] {
    if (instance->stack != nullptr) return instance->stack->Create(create, &plugin, &error);
    return create(*descriptor, instance->host->host(), instance->options, &plugin, &error);
  });
  if (code != KW_OK) return Failed(*instance, "cannot be created", code, error);
  absl::Status checked = CheckInstance(plugin);
  if (!checked.ok()) {
    return absl::Status(checked.code(), absl::StrCat(NameOf(*instance), ": ", checked.message()));
  }
  instance->plugin = plugin;
  return TakeTables(instance);
}

absl::Status PluginSet::TakeTables(Instance* instance) {
  const std::string& kind = instance->section->kind;
  const void* given = instance->plugin->get(instance->plugin, InterfaceOf(kind));
  absl::Status taken = absl::OkStatus();
  auto complete = [&](auto& role) {
    role.plugin = instance->plugin;
    role.abi_minor = loader_.FindBuiltAbiMinor(*instance->descriptor);
    taken = CompleteTable(given, &role.table);
  };
  if (kind == "storage") complete(store_);
  if (kind == "log") complete(log_);
  if (kind == "transport") complete(transport_);
  if (kind == "auth") complete(instance->authenticator);
  if (kind == "observer") complete(instance->request_observer);
  if (kind == "http") complete(instance->http_handler);
  if (kind == "admission") complete(instance->admission);
  if (kind == "metrics" && kw_has_id(instance->descriptor->provides, KW_OBSERVER) != 0) {
    // The first one serves the exposition; the others are only checked.
    Role<kw_observer> other;
    const bool is_first = observer_instance_ == nullptr || observer_instance_ == instance;
    if (is_first) observer_instance_ = instance;
    complete(is_first ? observer_ : other);
  }
  instance->live.plugin = nullptr;
  // Other plugins are not asked, because they may return their only table for any ID. Wrappers do not pass it on.
  if (taken.ok() && kw_live_options(instance->descriptor) != nullptr && instance->stack == nullptr) {
    given = instance->plugin->get(instance->plugin, KW_LIVE);
    if (given != nullptr) complete(instance->live);
  }
  if (taken.ok()) return taken;
  return absl::Status(taken.code(), absl::StrCat(NameOf(*instance), ": ", taken.message()));
}

absl::Status PluginSet::StartOne(Instance* instance) {
  KW_CHECK(instance->plugin != nullptr);
  KW_CHECK(!instance->is_started);
  kw_error error = NoError();
  const int32_t code = Guarded(&error, [&] { return instance->plugin->start(instance->plugin, &error); });
  if (code != KW_OK) return Failed(*instance, "did not start", code, error);
  instance->is_started = true;
  // What a table promises may depend on what start() found.
  absl::Status taken = TakeTables(instance);
  if (taken.ok()) Publish(*instance);
  return taken.ok() ? PublishRecorder(*instance) : taken;
}

// Only the first recorder receives calls.
absl::Status PluginSet::PublishRecorder(const Instance& instance) {
  if (recorder_instance_ != nullptr || !IsRecorder(*instance.section, *instance.descriptor)) return {};
  const void* const given = instance.plugin->get(instance.plugin, KW_RECORDER);
  const absl::Status checked =
      StatusOf([&](const kw_faults* faults) { kw_check_table(KW_RECORDER, given, faults); });
  if (!checked.ok()) return {checked.code(), absl::StrCat(NameOf(instance), ": ", checked.message())};
  recorder_instance_ = &instance;
  services_.recorder.Set({instance.plugin, *static_cast<const kw_recorder*>(given)},
                         !config_.encryption || kw_has_id(instance.descriptor->needs, KW_KEYS) != 0);
  return {};
}

void PluginSet::Publish(const Instance& instance) {
  if (const uint32_t caps = instance.authenticator.table.caps; caps != 0) {
    if ((caps & KW_KNOWS(KW_EVIDENCE_X509)) != 0) services_.tls_source = NameOf(instance);
    services_.authenticators.Add(&instance.authenticator, instance.descriptor->id, instance.options,
                                 {services_.logger, services_.clock, services_.metrics});
  }
  if (&instance == observer_instance_) {
    services_.observer_plugin.store(observer_.plugin, std::memory_order_relaxed);
    services_.observer.store(&observer_.table, std::memory_order_release);
  }
}

absl::Status PluginSet::Start() {
  for (Instance& instance : instances_) {
    if (AsksKernel(*instance.section)) continue;
    absl::Status started = StartOne(&instance);
    if (!started.ok()) return started;
  }
  return absl::OkStatus();
}

absl::Status PluginSet::PublishHttpMounts() {
  std::map<std::string, const Instance*> owners;
  services_.http_mounts.clear();
  for (const Instance& instance : instances_) {
    if (instance.section->kind != "http") continue;
    const kw_http_handler& handler = instance.http_handler.table;
    const auto [owner, is_first] = owners.emplace(handler.mount_path, &instance);
    if (!is_first) {
      return absl::FailedPreconditionError(absl::StrCat(NameOf(instance), " and ", NameOf(*owner->second),
                                                        " both handle ", handler.mount_path,
                                                        ". Remove one of these sections."));
    }
    services_.http_mounts.push_back({instance.descriptor->id, instance.plugin, &handler});
  }
  return absl::OkStatus();
}

absl::Status PluginSet::StartApis(bool probes_only) {
  KW_CHECK(services_.kernel_self.load() != nullptr);
  const auto is_running_api = [](const Instance& one) { return one.is_started && AsksKernel(*one.section); };
  if (std::ranges::none_of(instances_, is_running_api)) {  // A running plugin may be reading the mounts.
    if (absl::Status published = PublishHttpMounts(); !published.ok()) return published;
  }
  for (Instance& instance : instances_) {
    if (!AsksKernel(*instance.section) || instance.is_started) continue;
    if (probes_only && instance.options.Strings("probe_listen").empty()) continue;
    absl::Status started = instance.plugin == nullptr ? CreateOne(&instance) : absl::OkStatus();  // See Recreate().
    if (started.ok()) started = StartOne(&instance);
    if (!started.ok()) return started;
  }
  return absl::OkStatus();
}

void PluginSet::CheckOptions(size_t index, const Options& options, std::vector<ConfigError>* errors) const {
  const Instance& instance = instances_[index];
  const PluginSection& section = *instance.section;
  kw_error error = NoError();
  const int32_t code = Guarded(&error, [&] {
    FindOptionFaults(*instance.descriptor, section, options, errors);
    return KW_OK + 0;
  });
  if (code != KW_OK) errors->push_back({section.place, absl::StrCat(section.label, ": check: ", error.text)});
  if ((instance.evidence_kinds & KW_AUTH_EXTERNAL) != 0) IdentityMapping::Read(options, section.label, errors);
}

absl::Status PluginSet::Reconfigure(size_t index, Options options) {
  Instance& instance = instances_[index];
  KW_CHECK(instance.stack == nullptr);
  std::swap(instance.options, options);
  absl::Status status = absl::OkStatus();
  if (!instance.is_started) {
    status = Recreate(&instance);
  } else if (kw_live_options(instance.descriptor) == nullptr && instance.section->kind == "auth") {
    // Only options that the host reads have changed.
  } else if (instance.live.plugin == nullptr) {
    status = absl::FailedPreconditionError(
        absl::StrCat(NameOf(instance), ": declares live options, but has no table " KW_LIVE));
  } else {
    const std::vector<kw_config_item> items = instance.options.Items();
    kw_error error = NoError();
    const int32_t code = Guarded(
        &error, [&] { return instance.live.table.apply(instance.plugin, items.data(), items.size(), &error); });
    if (code != KW_OK) status = Failed(instance, "did not take the new options", code, error);
  }
  if (!status.ok()) {
    instance.options = std::move(options);
    return status;
  }
  if (instance.section->kind == "auth") RefreshIdentities(instance);
  services_.SetInventory(Inventory());
  return status;
}

// After a failure there is no instance, and StartApis() creates one with the previous options.
absl::Status PluginSet::Recreate(Instance* instance) {
  KW_CHECK(AsksKernel(*instance->section));  // The kernel holds pointers to the other plugins.
  if (instance->plugin != nullptr) End(*instance, "destroy", instance->plugin->destroy);
  instance->plugin = nullptr;
  return CreateOne(instance);
}

void PluginSet::SuspendAuthenticator(size_t index, bool is_suspended) {
  Instance& instance = instances_[index];
  if (std::exchange(instance.is_suspended, is_suspended) != is_suspended) RefreshIdentities(instance);
}

void PluginSet::RefreshIdentities(const Instance& authenticator) {
  services_.authenticators.SetOptions(&authenticator.authenticator, authenticator.options,
                                      authenticator.is_suspended);
  NotifyIdentitiesChanged();
}

void PluginSet::NotifyIdentitiesChanged() {
  for (const Instance& api : instances_) {
    if (api.section->kind != "api" || !api.is_started || api.live.plugin == nullptr) continue;
    End(api, "identities_changed", api.live.table.identities_changed);
  }
}

// stop() and destroy() have no error to return: an exception is told.
void PluginSet::End(const Instance& instance, const char* function, void (*end)(kw_plugin* plugin)) {
  kw_error error = NoError();
  const int32_t code = Guarded(&error, [&] {
    end(instance.plugin);
    return KW_OK + 0;
  });
  if (code == KW_OK) return;
  Log(services_.logger, KW_LOG_ERROR, "plugin_threw",
      {{"plugin", NameOf(instance)}, {"function", function}, {"error", error.text}});
}

void PluginSet::StopOne(Instance* instance) {
  if (!instance->is_started) return;
  if (!services_.authenticators.Remove(&instance->authenticator)) {
    Log(services_.logger, KW_LOG_WARN, "plugin_not_stopped",
        {{"plugin", NameOf(*instance)}, {"hint", "it is still checking a password; give its directory a timeout"}});
    // The call may still use the instance and its host, so both stay until the process exits.
    static auto* const kept_hosts = new std::vector<std::unique_ptr<PluginHost>>;
    kept_hosts->push_back(std::move(instance->host));
    instance->plugin = nullptr;
    instance->is_started = false;
    return;
  }
  if (instance == observer_instance_) services_.observer.store(nullptr);
  if (instance == recorder_instance_) services_.recorder.Set({}, false);
  End(*instance, "stop", instance->plugin->stop);
  instance->is_started = false;
}

void PluginSet::StopBackups() {
  for (Instance& instance : instances_) {
    if (instance.section->kind == "backup") StopOne(&instance);
  }
}

void PluginSet::StopApis() {
  services_.authenticators.Interrupt();
  for (auto instance = instances_.rbegin(); instance != instances_.rend(); ++instance) {
    if (AsksKernel(*instance->section)) StopOne(&*instance);
  }
}

void PluginSet::Stop() {
  for (auto instance = instances_.rbegin(); instance != instances_.rend(); ++instance) {
    StopOne(&*instance);
  }
  DestroyAll();
}

void PluginSet::DestroyAll() {
  for (auto instance = instances_.rbegin(); instance != instances_.rend(); ++instance) {
    if (instance->plugin != nullptr) End(*instance, "destroy", instance->plugin->destroy);
    instance->plugin = nullptr;
  }
  store_.plugin = log_.plugin = transport_.plugin = observer_.plugin = nullptr;
  observer_instance_ = recorder_instance_ = nullptr;
  if (kw_plugin* const checker = std::exchange(checker_.role.plugin, nullptr)) {
    checker->stop(checker);
    checker->destroy(checker);
  }
}

}  // namespace keyway
