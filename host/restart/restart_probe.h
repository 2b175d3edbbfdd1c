// SPDX-License-Identifier: Apache-2.0
//
// RestartProbe finds out whether this member could start again. It lets keyway-etcd generate the next configuration, if that
// has started the member, and sends a RestartCheck to a new keywayd (host/common/protocol.h). A new process
// sees the libraries and programs as they are on the disk now, and cannot disturb the running plugins. The probe changes
// nothing. It may block, and belongs to one thread at a time.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "host/data/directory_files.h"
#include "host/plugins/plugin_set.h"
#include "host/restart/restart_faults.h"
#include "host/restart/restart_schedule.h"
#include "host/start/daemon_options.h"

namespace keyway {

struct RestartFault {
  enum class Cause : uint8_t { kConfiguration, kMasterKey, kDataKey };

  std::string reason;  // It is empty if the member could start.
  Cause cause = Cause::kConfiguration;

  bool operator==(const RestartFault&) const = default;
};

struct CheckRun;

class RestartProbe {
 public:
  // Call it before the process changes its user, and while there is one thread. `config_text` is that of `config`.
  RestartProbe(const DaemonOptions& options, const Config& config, std::string config_text,
               const PluginSet& plugins);

  // Records the master key that the start has loaded, the directories in use, and the user that the process now has.
  void RecordStart(const kw_keys& keys, bool is_store_volatile);

  // Returns the stamps of the files that the start has read.
  [[nodiscard]] std::vector<RestartSchedule::FileStamp> StampInputs() const;
  // Returns nothing if the check could not finish, for example for lack of memory. If the configuration was edited since the
  // start and has no fault, `options` receives the options that the check has printed.
  [[nodiscard]] std::optional<RestartFault> FindFault(std::string* options) const;

 private:
  // Returns the paths of the missing data keys of encrypted directories.
  [[nodiscard]] std::vector<std::string> ListLostDataKeys() const;
  // Returns the stamps of the files from which the next start takes its options.
  [[nodiscard]] std::vector<RestartSchedule::FileStamp> StampConfiguration() const;
  [[nodiscard]] bool IsDeniedAny(const std::vector<std::string>& paths) const;
  [[nodiscard]] std::optional<RestartFault> JudgeCheck(const CheckRun& run) const;
  [[nodiscard]] std::optional<RestartFault> CheckConfig(const protocol::GeneratedConfig& generated,
                                                        std::string* options) const;

  Config config_;
  std::string config_text_, data_dir_flag_;
  RestartSchedule::FileStamp config_stamp_;
  bool is_config_reread_ =
      false;  // The next start reads the same file. It does not if it is generated or a pipe.
  std::string program_, launcher_;
  std::optional<std::vector<std::string>> launcher_arguments_;
  std::vector<std::string> installation_, launcher_inputs_, inputs_;  // The last list includes the others.
  std::vector<RestartSchedule::FileStamp> start_stamps_;              // StampConfiguration() at the start.
  std::vector<PluginDirectory> directories_;
  bool was_root_;
  RestartCheckRequest request_;
};

}  // namespace keyway
