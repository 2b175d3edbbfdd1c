// SPDX-License-Identifier: Apache-2.0
//
// A listening socket. Each connection goes to the I/O thread with the least load.
#pragma once

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "sockets/endpoints.h"
#include "sockets/io_thread.h"

namespace keyway::api_etcd {

class Listener final : public Pollable {
 public:
  // [control] Opens a listener for every address that the options name. An error names the URL that failed.
  static int32_t OpenAll(Server* server, std::vector<std::unique_ptr<Listener>>* out, kw_error* error);
  ~Listener();

  int fd() const { return fd_; }
  bool is_tls() const { return !endpoint_.accepts_plain; }  // Every connection uses TLS.
  const Endpoint& endpoint() const { return endpoint_; }
  bool accepts_tls() const { return endpoint_.accepts_tls; }
  // `accepting` polls the socket. It keeps a TLS connection until the handshake is over.
  void Attach(IoThread* accepting);

  // ---- on the accepting thread ---------------------------------------------------------------
  void OnEvents(uint32_t events) override;
  void Close();

 private:
  static constexpr int kBacklog = 1024;
  static constexpr uint32_t kAcceptsPerTurnMax = 64;
  static constexpr uint32_t kTlsAcceptsPerTurnMax = 1024;  // The queue of the socket.
  static constexpr uint32_t kTlsAcceptsPerTurnYielding = 4;
  static constexpr uint64_t kPauseNs = 100'000'000;
  static constexpr size_t kGrowthMin = 128;  // Connections in each kPauseNs.

  Listener(Server* server, Endpoint endpoint, int fd)
      : server_(server), endpoint_(std::move(endpoint)), fd_(fd) {}
  void Pause();
  bool IsGrowingTooFast();
  ConnectionPlaces::Place TakePlace(const std::string& from, int fd);
  // Counts a refusal. Asks idle connections to end, since there is no place for the one `from` there.
  void MakeRoom(const std::string& from);

  Server* const server_;
  const Endpoint endpoint_;
  int fd_ = -1;
  IoThread* accepting_ = nullptr;
  uint64_t next_make_room_ns_ = 0;
  uint64_t quiet_until_ns_ = 0;
  struct {
    uint64_t until_ns = 0;
    size_t count_max = 0;
  } growth_;
  struct PauseTimer : TimerWheel::Timer {
    Listener* listener = nullptr;
  } pause_;
};

}  // namespace keyway::api_etcd
