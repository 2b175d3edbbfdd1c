// SPDX-License-Identifier: Apache-2.0
//
// keywayd's side of `keywayctl export --data-dir`: what a stopped member had, its log included, as a database of etcd. It
// recovers a copy of the files (recover.h), but keeps the membership and the revisions.
#pragma once

#include "host/data/data_plugins.h"

namespace keyway {

absl::Status ExportMember(const OfflineWork& work, const protocol::Export& request);

}  // namespace keyway
