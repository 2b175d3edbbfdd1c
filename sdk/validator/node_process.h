// SPDX-License-Identifier: Apache-2.0
//
// A real node, the keywayd beside this program.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <string>
#include <vector>

#include "node_launcher.h"
#include "transport_host.h"

namespace keyway::validator {

// SectionOf() for the plugins that --cluster tests: storage engines, logs and transports.
const char* FindClusterSection(const std::string& provided);

// Sends an HTTP/1.0 request to a port of 127.0.0.1. Returns the whole response, which is empty or cut short after an error.
std::string ExchangeHttp(uint16_t port, const std::string& request);

// Of the metrics that a node tells at a client's port; 0: it tells none of this name. Of a metric with labels, the
// first series counts.
double MetricAt(uint16_t port, const std::string& name);

class NodeProcess {
 public:
  // What it keeps is in `directory`, which is there.
  explicit NodeProcess(std::string directory) : directory_(std::move(directory)) {}
  NodeProcess(const NodeProcess&) = delete;
  NodeProcess& operator=(const NodeProcess&) = delete;
  ~NodeProcess() { Kill(); }

  // Where a program of the same installation is.
  static std::string Program(const char* name);

  // `sections`: all of keyway.toml but the node's name and where it is. Waits until it serves; else an error text.
  std::string Start(const std::string& sections);
  // The steps of Start(), for members that need each other to become ready. `members` are the lines of
  // [cluster.members]. Launch() and AwaitReady() return an error text.
  void Configure(const std::string& name, const std::string& members, const std::string& sections) const;
  std::string Launch();
  std::string AwaitReady();
  void Kill() { StopChild(&process_, SIGKILL); }
  // As a service manager does it. Returns the status of waitpid().
  int Stop() { return StopChild(&process_, SIGTERM); }

  [[nodiscard]] const std::string& directory() const { return directory_; }
  [[nodiscard]] std::string config_file() const { return directory_ + "/keyway.toml"; }
  [[nodiscard]] std::string peer_url() const { return transport_test::LocalUrl(peer_port_); }

  // Those at which it listens for clients.
  std::vector<uint16_t> ClientPorts() const;
  // The verdict of the checking host, or else the last line of its log.
  std::string LastWords() const;
  // What of it belongs to the host and no plugin changes, as /proc shows it: signals, umask, limits and folder.
  std::string State() const;

 private:
  const std::string directory_;
  const uint16_t peer_port_ = transport_test::FreePort();
  pid_t process_ = 0;
  int notices_ = -1;  // The socket on which the node reports that it is ready.
};

}  // namespace keyway::validator
