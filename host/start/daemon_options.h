// SPDX-License-Identifier: Apache-2.0
//
// The values of keywayd's flags.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "host/common/channel.h"
#include "host/system/stderr_logger.h"

namespace keyway {

struct DaemonOptions {
  // It has the defaults unless keyway-etcd has started this process.
  [[nodiscard]] const protocol::Start& start() const {
    static const protocol::Start kDefaults;
    const auto* const given = std::get_if<protocol::Start>(&request.work);
    return given != nullptr ? *given : kDefaults;
  }

  std::string config_file;
  bool check_only = false;  // Print the effective configuration and end.
  std::string data_dir;     // It replaces the configured one.
  bool ignores_cluster_settings = false;
  std::string log_level;  // From the flag. If it is empty, [node] log_level applies.
  LogFormat log_format = LogFormat::kConsole;
  // The request of another program, which takes the place of the flags. A start from flags has an empty Start.
  protocol::Request request;
  protocol::Channel* maybe_channel = nullptr;  // It has brought the request.
  std::function<void()> on_started = [] {};    // Runs once the node has opened its data and its ports.
};

}  // namespace keyway
