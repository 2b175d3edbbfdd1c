// SPDX-License-Identifier: Apache-2.0
//
// The options of the plugin, as its schema names them.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "keyway/plugin.hpp"

namespace keyway::api_etcd {

struct Options {
  std::vector<std::string> listen;
  std::vector<std::string> http_listen;
  std::vector<std::string> probe_listen;
  uint32_t io_threads = 1;
  size_t max_request_bytes = 1572864;  // Live: read it with request_bytes_max().
  uint32_t max_concurrent_streams = 100000;
  uint32_t max_connections = 20000;
  uint32_t handshake_slots = 256;
  uint64_t handshake_timeout_ns = 10'000'000'000;
  uint64_t receive_timeout_ns = 10'000'000'000;
  uint64_t keepalive_interval_ns = 7'200'000'000'000;  // 0: the server sends no pings.
  uint64_t keepalive_timeout_ns = 20'000'000'000;
  uint64_t watch_progress_notify_interval_ns = 600'000'000'000;
  size_t watch_buffer_bytes = 4 << 20;
  size_t client_buffer_bytes = 256 << 20;
  struct {
    size_t stream_memory_bytes = 256 << 20;
    size_t max_response_bytes = size_t{2} << 30;
  } memory;
  struct {
    bool redirect_clients = true;  // Live: read it with redirects_clients().
    uint64_t election_timeout_ns = 1'000'000'000;
    uint64_t shutdown_grace_ns = 300'000'000;
  } availability;
  std::vector<std::string> host_names;
  bool host_names_enforced = false;
  std::vector<std::string>
      own_host_names;  // `host_names`, and the hosts of the URLs that the node advertises or binds.
  struct {
    bool is_enabled = true;
    bool console_certificate_login = false;
  } gateway;
  bool streams_end_with_token = false;
  bool latency_histograms = true;
  std::vector<std::string> cors_origins;
  std::string etcd_version;

  size_t request_bytes_max() const { return __atomic_load_n(&max_request_bytes, __ATOMIC_RELAXED); }
  bool redirects_clients() const { return __atomic_load_n(&availability.redirect_clients, __ATOMIC_RELAXED); }
  // The largest message that is read at all; above max_request_bytes a write is refused by name.
  size_t receive_bytes_max() const { return request_bytes_max() + (512 << 10); }
  // As etcd writes it: "3.7.0" of 3.7.4.
  std::string StorageVersion() const {
    return etcd_version.substr(0, etcd_version.find('.', etcd_version.find('.') + 1)) + ".0";
  }
};

extern const kw_config_field kOptionFields[];
extern const size_t kOptionFieldCount;

Options ReadOptions(const ConfigReader& config);
// Names each URL that is malformed. Whether its host and port can be had, only the start tells.
void CheckOptions(const OptionCheck& check);

// Bounds that are not worth an option.
inline constexpr size_t kHeaderListBytesMax = 64 << 10;
inline constexpr uint32_t kContinuationsMax = 16;
inline constexpr uint32_t kStreamWindowBytes = 1 << 20;
inline constexpr uint32_t kConnectionWindowBytes = 16 << 20;
// Beside the option client_buffer_bytes: what every connection may have, whatever the others hold.
inline constexpr size_t kConnectionBytesAlways = 16 << 10;
inline constexpr size_t kStreamBytes = 1 << 10;  // An open request counts for it.
// What a stream that stays open and a watch take of stream_memory_bytes, in this plugin and in the kernel.
inline constexpr size_t kOpenStreamBytes = 4608;
inline constexpr size_t kWatchBytes = 512;
inline constexpr size_t kHttpBytes = 256 << 10;  // Room that there must be for an answer over plain HTTP.
// Requests in the kernel, which refuses more than 65,536: of all clients, of one connection, and always.
inline constexpr size_t kCallsMax = 60000;
inline constexpr size_t kCallsPerConnectionMax = 4096;
inline constexpr size_t kCallsPerConnectionAlways = 4;
inline constexpr size_t kScansPerConnectionMax = 128;  // Of those, reads that count or search a range.
// When there is no place for another connection, those that asked nothing for so long make room.
inline constexpr uint64_t kIdleConnectionNs = 10'000'000'000;
inline constexpr size_t kIdleConnectionsPerStep = 64;
// When there is no memory for who reads, those that took so little for so long make room.
inline constexpr uint64_t kUnreadConnectionNs = 10'000'000'000;
inline constexpr size_t kTakenBytesMin = 16 << 10;
inline constexpr size_t kAnswerBytesMax = INT32_MAX;  // As grpc-go.
// A longer response is converted to JSON in parts, as fast as the client reads it.
inline constexpr size_t kWholeJsonBytesMax = 1 << 20;
inline constexpr size_t kCompressedBytesMax = 256 << 10;  // Longer answers go out as they are.
// A few bytes may unpack to a long message of many small fields, and a stream may bring thousands of small messages:
// after so much of them, others come first. Each counts for what can be unpacked meanwhile.
inline constexpr size_t kHandledBytesPerTurn = 256 << 10;
inline constexpr size_t kMessageBytes = 256;
inline constexpr size_t kPackedMessageBytes = 1 << 10;
inline constexpr size_t kPackedBytesPerTurn = 256 << 10;  // Of answers; later ones go out as they are.
// So many times what it came as is kept of a request whose stream stays open.
inline constexpr size_t kKeptTimes = 4;
inline constexpr size_t kOutputBytesSoft = 256 << 10;
// Beside the option receive_timeout: a request on a slow line has a second more for each so many of its bytes.
inline constexpr uint64_t kReceiveBytesPerSecond = 1 << 10;
// Who takes nothing of what it asked for, for so long, is gone. As etcd's keepalive.
inline constexpr uint64_t kUnreadDeadlineNs = 7'200'000'000'000;
inline constexpr uint64_t kHttp1DeadlineNs = 10'000'000'000;  // For the last answer of a connection.
// After an early HTTP response, the rest of the request is read and discarded for at most this long.
inline constexpr uint64_t kDiscardDeadlineNs = 30'000'000'000;
inline constexpr uint64_t kAbuseWindowNs = 10'000'000'000;
inline constexpr uint64_t kControlFramesMax = 10000;
// Of requests that are none, for the observers: so many a second, and so much of the name of the RPC.
inline constexpr int64_t kRefusalsToldPerSecond = 100;
inline constexpr size_t kRefusedNameBytesMax = 128;
// For the kernel to end what it still holds, after the last connection was closed.
inline constexpr uint64_t kKernelGraceNs = 2'000'000'000;
// Of an I/O thread, that the kernel has not answered yet: it opens all that have come in one turn.
inline constexpr size_t kOpeningWatchesMax = 1024;
inline constexpr size_t kWatchesPerStreamMax = 1 << 20;
// Clients with gRPC's default limit take 4 MB; etcd's own responses are mostly of one revision.
inline constexpr size_t kWatchResponseBytes = 1 << 20;
// Unread answers to what a client asks of its watches; then its next requests wait.
inline constexpr size_t kWatchAnswersMax = 1 << 15;
// Watches that fell behind go on when less than this is unread, together with about so much of events.
inline constexpr size_t kCatchUpUnreadBytes = 64 << 10;
inline constexpr size_t kCatchUpBytes = 4 << 20;
// For each watch of a stream, the least time between two questions for their progress.
inline constexpr uint64_t kProgressNsPerWatch = 2000;
inline constexpr size_t kKeepAlivesInFlightMax = 1024;
inline constexpr size_t kFlatResponseBytesMax = 32 << 10;
inline constexpr size_t kBufferKeepBytes = 16 << 10;

}  // namespace keyway::api_etcd
