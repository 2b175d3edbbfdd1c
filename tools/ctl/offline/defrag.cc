// SPDX-License-Identifier: Apache-2.0
//
// defrag --data-dir, --config: replaces the store of a stopped member with a compact copy (host/data/rewrite.h).
#include <format>

#include "cli/etcd_names.h"
#include "commands.h"
#include "offline/keywayd.h"
#include "offline/master_keys.h"
#include "offline/recovery_report.h"
#include "output/json.h"
#include "output/output.h"
#include "status/propagate.h"

namespace keyway::ctl {
namespace {

absl::Status Defrag(const std::string& data_directory, const std::string& config_file) {
  KW_ASSIGN_OR_RETURN(const std::string key_file, ShareMasterKeys());
  Keywayd keywayd;
  KW_RETURN_IF_ERROR(
      keywayd.Open({.config_file = config_file, .data_dir = data_directory, .key_file = key_file, .work = protocol::Defrag{}})
          .status());
  KW_ASSIGN_OR_RETURN(const auto copied, keywayd.Proceed<protocol::Copied>());
  NoteDamagedCheckpoint(copied);
  PrintExtraLine(std::format("Finished defragmenting {}: the store takes {} instead of {}", copied.data_dir,
                             ByteSize(copied.to.disk_bytes), ByteSize(copied.from.disk_bytes)));
  if (IsStdoutReservedForJson()) {
    PrintJson({{"data_dir", copied.data_dir}, {"bytes_before", copied.from.disk_bytes}, {"bytes_after", copied.to.disk_bytes}});
  }
  return absl::OkStatus();
}

}  // namespace

int RunOfflineDefrag(const std::string& data_directory, const std::string& config_file) {
  const absl::Status status = Defrag(data_directory, config_file);
  return status.ok() ? static_cast<int>(kOk) : Fail(kError, MessageOf(status));
}

}  // namespace keyway::ctl
