// SPDX-License-Identifier: Apache-2.0
//
// keywayd's side of `keywayctl store rewrite` and `defrag`. Both copy a stopped member's store, into another engine or into
// new files of the same one. A DirectorySwap installs the copy once it was opened again and found equal.
#pragma once

#include "host/data/data_plugins.h"

namespace keyway {

// With master keys in `source`, the store is encrypted, and so is the copy. Mistakes in `request` are reported before Opened.
// Root becomes the store's owner, and then calls `on_user_chosen`.
absl::Status RewriteStore(const protocol::Rewrite& request, const PluginSource& source,
                          protocol::Channel* channel, const std::function<void()>& on_user_chosen);

absl::Status DefragmentStore(OfflineWork work);

}  // namespace keyway
