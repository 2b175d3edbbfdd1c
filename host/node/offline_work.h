// SPDX-License-Identifier: Apache-2.0
//
// Serves the requests of host/common/protocol.h that work on a stopped member's files. No port is opened.
#pragma once

#include <functional>

#include "host/data/data_plugins.h"
#include "keyway/key_source.hpp"

namespace keyway {

// The pointers are borrowed.
struct OfflineHost {
  PluginLoader* loader;
  NodeServices* services;
  KeySource* keys;
  // It runs once the process has its final user, and may start threads.
  std::function<void()> on_user_chosen;
};

// Returns the exit code.
int WorkOffline(const protocol::Request& request, protocol::Channel* channel, const OfflineHost& host);

}  // namespace keyway
