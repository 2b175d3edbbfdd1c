// SPDX-License-Identifier: Apache-2.0
//
// PluginSet: all plugins of one node, from the configuration to their end. Every function runs on the
// [control] thread, in this order:
//
//   Load()          libraries, and their options against their schemas and what the plugins themselves say of
//                   them; collects configuration errors
//   Create()        an instance for each section, its tables completed
//   Start()         auth, storage, log, transport, metrics, observer, http, admission
//   StartApis()     api, backup: after kernel_self is set in NodeServices
//   Reconfigure()   any number of times, before and after StartApis()
//   StopApis()      backup, api
//   Stop()          the rest, in reverse; then every instance is destroyed
//
// After a failed start the stops above end what had begun.
#pragma once

#include <memory>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/status.h"
#include "host/config/config.h"
#include "kernel/base/failure.h"
#include "host/plugins/host_services.h"
#include "host/plugins/inventory.h"
#include "kernel/plugin/loader.h"
#include "host/plugins/plugin_stack.h"
#include "kernel/plugin/tables.h"

namespace keyway {

// Returns the reason for a status that a function of PluginSet returned.
FailureReason FailureReasonOf(const absl::Status& status);

class PluginSet {
 public:
  // All outlive this.
  PluginSet(const Config* config, PluginLoader* loader, NodeServices* services);
  ~PluginSet();
  PluginSet(const PluginSet&) = delete;
  PluginSet& operator=(const PluginSet&) = delete;

  // `maybe_running` is the set of this process that runs, if the file is being reloaded. Plugins whose sections have not
  // changed are then not asked again, because check() could disturb files that the running instance holds.
  void Load(std::vector<ConfigError>* errors, const PluginSet* maybe_running = nullptr);
  absl::Status Create();
  absl::Status Start();
  // Starts only the API plugins with a `probe_listen` URL. They must submit no request while kw_node_state.loading is set.
  absl::Status StartProbes() { return StartApis(/*probes_only=*/true); }
  absl::Status StartApis(bool probes_only = false);
  // Stops only the backup plugins, which may need a serving node to finish their work.
  void StopBackups();
  void StopApis();
  void Stop();

  // Validates new options for the plugin of config.plugins[index], which must have no wrappers.
  void CheckOptions(size_t index, const Options& options, std::vector<ConfigError>* errors) const;
  // Gives that plugin options that have passed CheckOptions(). After an error it has its previous ones. A running plugin
  // receives them through keyway/live.h, and one that has not started is created again.
  absl::Status Reconfigure(size_t index, Options options);
  // While the running authenticator of config.plugins[index] is suspended, the host refuses the identities that it proves.
  void SuspendAuthenticator(size_t index, bool is_suspended);
  // Makes the API plugins authenticate their clients again.
  void NotifyIdentitiesChanged();
  bool IsStarted(size_t index) const { return instances_[index].is_started; }
  const kw_descriptor& DescriptorOf(size_t index) const { return *instances_[index].descriptor; }
  // Returns the schema of that plugin, which is empty if it could not be loaded.
  std::span<const kw_config_field> FieldsOf(size_t index) const;

  // [i] belongs to config.plugins[i]; complete after a Load() without errors.
  std::vector<Options> PluginOptions() const;
  // Settings that the plugins accept but consider likely mistakes; complete after Load().
  const std::vector<ConfigError>& warnings() const { return warnings_; }
  // The plugins and their options.
  PluginInventory Inventory() const;
  // Returns the values of the option `listen` of all [[api]] sections, or only of those with this plugin.
  std::vector<std::string> ListenClientUrls(std::string_view plugin_id = {}) const;

  // Complete after Start(), until Stop(). These are facades (traced_plugin.h) with completed tables. Unless
  // [check] level is off, the checker stands behind them (keyway/checker.h).
  const Role<kw_kv_store>& store() const { return store_; }
  const Role<kw_log_store>& log() const { return log_; }
  const Role<kw_transport>& transport() const { return transport_; }
  std::vector<const Role<kw_request_observer>*> RequestObservers() const;
  std::vector<std::pair<std::string, Role<kw_admission>>> AdmissionPlugins() const;  // With their IDs.

 private:
  struct Instance {
    const PluginSection* section = nullptr;
    const kw_descriptor* descriptor = nullptr;
    Options options;
    std::unique_ptr<PluginHost> host;
    std::unique_ptr<PluginStack> stack;  // NULL without wrappers. Otherwise `plugin` is the outermost one.
    kw_plugin* plugin = nullptr;
    Role<kw_authenticator> authenticator;        // Of an [auth].
    bool is_suspended = false;                   // Likewise.
    Role<kw_request_observer> request_observer;  // Of an [[observer]].
    Role<kw_http_handler> http_handler;          // Of an [[http]].
    Role<kw_admission> admission;                // Of an [[admission]].
    Role<kw_live> live;                          // Its plugin is NULL if the instance has no such table.
    uint32_t evidence_kinds = 0;                 // Of an [auth]; see EvidenceKindsOf().
    bool is_started = false;
  };
  // The plugin that holds all others to the ABI.
  struct Checker {
    const kw_descriptor* descriptor = nullptr;  // NULL at level off.
    std::unique_ptr<PluginHost> host;
    Role<kw_checker> role;  // Between Create() and the end of all others.
  };
  // Whether it may ask the kernel, and so starts after that and stops before it.
  static bool AsksKernel(const PluginSection& section) {
    return section.kind == "api" || section.kind == "backup";
  }
  // "plugin storage-lmdb ([storage], keyway.toml:12)"
  std::string NameOf(const Instance& instance) const;
  absl::Status Failed(const Instance& instance, const std::string& what, int32_t code,
                      const kw_error& error) const;
  // What the plugin of an [auth] section knows (KW_KNOWS); 0 if no instance of it can be made.
  uint32_t EvidenceKindsOf(const Instance& instance);
  // Whether each [auth] section has an effect, and valid mappings.
  void CheckAuthenticators(std::vector<ConfigError>* errors);
  void CheckLoginSections(std::vector<ConfigError>* errors) const;
  void CheckDirectories(std::vector<ConfigError>* errors) const;
  // Returns the instance with the same plugin, options and demands as `other`, or NULL.
  const Instance* FindSame(const Instance& other) const;
  absl::Status Recreate(Instance* instance);
  void RefreshIdentities(const Instance& authenticator);
  void LoadChecker(std::vector<ConfigError>* errors);
  bool LoadStack(Instance* instance, std::vector<ConfigError>* errors);
  absl::Status StartChecker();
  absl::Status CreateOne(Instance* instance);
  absl::Status StartOne(Instance* instance);
  absl::Status TakeTables(Instance* instance);
  void Publish(const Instance& instance);
  absl::Status PublishRecorder(const Instance& instance);
  absl::Status PublishHttpMounts();
  void End(const Instance& instance, const char* function, void (*end)(kw_plugin* plugin));
  void StopOne(Instance* instance);
  void DestroyAll();

  const Config& config_;
  PluginLoader& loader_;
  NodeServices& services_;
  std::vector<ConfigError> warnings_;
  Checker checker_;
  std::vector<Instance> instances_;  // In starting order; fixed after Load().
  Role<kw_kv_store> store_;
  Role<kw_log_store> log_;
  Role<kw_transport> transport_ = NoTransport();
  Role<kw_observer> observer_;
  const Instance* observer_instance_ = nullptr;
  const Instance* recorder_instance_ = nullptr;
};

}  // namespace keyway
