// SPDX-License-Identifier: Apache-2.0
//
// The plugin "check-host": keyway.checker/1 over InstanceCheck. Its options are those of the section [check].
#include "keyway/plugin.hpp"

#include <memory>
#include <string_view>

#include "crash.h"
#include "instance_check.h"
#include "keyway/entry.hpp"

namespace keyway::check {
namespace {

class CheckHost {
 public:
  static int32_t Create(const kw_host* host, const ConfigReader& config, std::unique_ptr<CheckHost>* out,
                        kw_error*) {
    const auto read = [&](const char* key, uint64_t* deadline_ns) {
      if (config.Has(key)) *deadline_ns = static_cast<uint64_t>(config.Int(key)) * 1'000'000;
    };
    auto plugin = std::make_unique<CheckHost>();
    plugin->host_ = host;
    plugin->level_ = config.String("level") == "cheap" ? Level::kCheap : Level::kFull;
    Deadlines& deadlines = plugin->deadlines_;
    read("deadline_core_warn", &deadlines.core_warn_ns);
    read("deadline_warn", &deadlines.warn_ns);
    read("deadline_stop", &deadlines.stop_ns);
    read("deadline_disk_stop", &deadlines.disk_stop_ns);
    read("deadline_control_stop", &deadlines.control_stop_ns);
    *out = std::move(plugin);
    return KW_OK;
  }
  int32_t Start(kw_error* error) {
    supervisor_ = Supervisor(host_);
    if (!supervisor_.is_there()) {
      return Fail(error, KW_FAILED_PRECONDITION, "this host does not provide the service " KW_SUPERVISOR);
    }
    if (const supervision::HostService* host = supervisor_.maybe_supervision()) {
      supervision::UseCallStacksOf(*host);
      if (level_ == Level::kFull) InstallSealHandler();
      return KW_OK;
    }
    watchdog_ = std::make_unique<Watchdog>(supervisor_.log(), deadlines_);
    InstallCrashHandlers();
    return KW_OK;
  }
  void Stop() { watchdog_.reset(); }
  static const void* Get(std::string_view interface_id);

  int32_t CreateChecked(const kw_descriptor& descriptor, const kw_host* host, const kw_config_item* items,
                        size_t item_count, kw_plugin** out, kw_error* error) const {
    return InstanceCheck::Create(Subject::Make(descriptor.id, level_, supervisor_, descriptor.version),
                                 watchdog_.get(), descriptor, host, items, item_count, out, error);
  }

 private:
  const kw_host* host_ = nullptr;
  Level level_ = Level::kFull;
  Deadlines deadlines_;
  Supervisor supervisor_;
  std::unique_ptr<Watchdog> watchdog_;
};

// Not noexcept: an exception of the plugin's create() is for the host to tell.
int32_t CreateChecked(kw_plugin* checker, const kw_descriptor* descriptor, const kw_host* host,
                      const kw_config_item* items, size_t item_count, kw_plugin** out, kw_error* error) {
  return SelfOf<CheckHost>(checker).CreateChecked(*descriptor, host, items, item_count, out, error);
}
constexpr kw_checker kTable = {sizeof(kw_checker), 0, CreateChecked};

const void* CheckHost::Get(std::string_view interface_id) {
  return interface_id == KW_CHECKER ? &kTable : nullptr;
}

constexpr kw_config_field kFields[] = {
    {"level", "enum(cheap|full)", "full",
     "How thoroughly plugin calls are checked. \"full\" also copies arguments and verifies results, which is "
     "slower."},
    {"deadline_core_warn", "duration(25..60000)", "50ms",
     "Log a warning if a plugin call on the core thread takes longer than this."},
    {"deadline_warn", "duration(25..3600000)", "5s",
     "Log a warning if any other plugin call or completion takes longer than this."},
    {"deadline_stop", "duration(100..86400000)", "60s",
     "Stop the node if a plugin call on the core thread takes longer than this."},
    {"deadline_disk_stop", "duration(100..86400000)", "10m",
     "Stop the node if a plugin call that may use the disk takes longer than this."},
    {"deadline_control_stop", "duration(100..86400000)", "10m",
     "Stop the node if a plugin's start, stop or recovery takes longer than this."},
};
constexpr const char* kProvides[] = {KW_CHECKER, nullptr};
constexpr const char* kNeeds[] = {KW_SUPERVISOR, KW_LOG, KW_CLOCK, nullptr};
constexpr kw_descriptor kDescriptor =
    Describe<CheckHost>({"check-host", "0.8.0", "Apache-2.0", "stable"}, kProvides, kNeeds, kFields);

}  // namespace
}  // namespace keyway::check

KEYWAY_PLUGIN(check_host, keyway::check::kDescriptor)
