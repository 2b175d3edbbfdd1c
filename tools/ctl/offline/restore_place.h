// SPDX-License-Identifier: Apache-2.0
//
// Tells keywayd into which member's directories a restore writes, and in whose name.
#pragma once

#include <filesystem>

#include "absl/status/statusor.h"
#include "host/common/base_config.h"
#include "host/common/protocol.h"
#include "offline/restore.h"

namespace keyway::ctl {

// Reads the same base as keyway-etcd, so that it can start the restored member. With --config, the result is empty.
absl::StatusOr<base_config::BaseConfig> LoadRestoreBase(const RestoreFlags& flags);

struct RestorePlace {
  std::filesystem::path data;
  std::filesystem::path store, log;       // If a plugin has no option `dir`, they are `data` and empty.
  std::vector<std::string> needed_files;  // keywayd reads these.
};
absl::StatusOr<RestorePlace> FindRestorePlace(const RestoreFlags& flags);

// Returns a request without its work. Its configuration is that of --config, or the one that etcdutl's flags stand for.
absl::StatusOr<protocol::Request> MakeMemberRequest(const RestoreFlags& flags);

// Chooses the user who has to own the new store, if root runs the restore. Call it while there is one thread.
absl::Status ChooseOwner(const RestorePlace& place, protocol::Request* request);

// Moves a stopped member's store and log into subdirectories that it ignores, and returns their paths.
absl::StatusOr<std::vector<std::string>> SetDataAside(const RestoreFlags& flags);

// Tells the operator where the earlier data is.
void ReportKeptData(const protocol::KeptData& kept);

}  // namespace keyway::ctl
