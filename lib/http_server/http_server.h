// SPDX-License-Identifier: Apache-2.0
//
// A small HTTP/1.1 server for metrics and probes. It has one thread, reads one request without a body from each
// connection, sends the response, and closes the connection. The owner supplies TLS, so this library needs no OpenSSL.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <cstddef>
#include <functional>
#include <memory>
#include <span>
#include <string>
#include <string_view>

#include "absl/status/status.h"

namespace keyway::http_server {

// The texts are valid during the call of the handler.
struct Request {
  std::string_view method;
  std::string_view path;
  std::string_view query;  // Without the question mark.
  std::string_view head;   // The request line and the header fields.

  // Returns the value of the first field with this lowercase name, or an empty text.
  [[nodiscard]] std::string_view FindHeader(std::string_view name) const;
};

// Returns a whole response. `status` is a text such as "200 OK", and each line of `headers` ends with CRLF.
std::string FormatResponse(std::string_view status, std::string_view content_type, std::string_view body,
                           std::string_view headers = "");
// Returns a response whose body repeats the status.
std::string FormatErrorResponse(std::string_view status);

// Transfers the bytes of one connection. The functions behave like recv() and send() on a non-blocking socket.
class Stream {
 public:
  virtual ~Stream() = default;
  virtual ssize_t Read(std::span<char> buffer) = 0;
  virtual ssize_t Write(std::string_view bytes) = 0;
  // Is called after the response's last byte.
  virtual void Finish() {}
};

// The functions run on the server's thread.
struct Options {
  const char* thread_name = "kw-http";
  // Returns the whole response, or an empty text to close the connection without one.
  std::function<std::string(const Request&)> handle;
  // Returns the TLS stream of an accepted socket, or null. Without this function, TLS connections are closed.
  std::function<std::unique_ptr<Stream>(int socket)> start_tls = {};
  std::function<std::chrono::nanoseconds()> read_clock = [] {
    return std::chrono::steady_clock::now().time_since_epoch();
  };

  int backlog = 32;
  size_t connections_max = 32;
  size_t request_bytes_max = 8192;
  std::chrono::seconds request_timeout{5};
  std::chrono::seconds response_timeout{10};
  // Whether a connection above the limit replaces the oldest one. Otherwise it is closed at once.
  bool evicts_oldest = false;
  // Whether a malformed or oversized request gets the status 400 or 431. Otherwise it gets no response.
  bool answers_bad_requests = true;
  // Whether Start() fails if any address of a host name is in use. Otherwise one free address is enough.
  bool needs_all_addresses = false;
};

// The object belongs to one thread. Its destructor stops the server, and closes all sockets.
class Server {
 public:
  explicit Server(Options options);
  ~Server();
  Server(const Server&) = delete;
  Server& operator=(const Server&) = delete;

  // Listens on http, https, unix and unixs URLs, and starts the thread. Call it once. It fails with INVALID_ARGUMENT for
  // a malformed URL, and with UNAVAILABLE if it cannot listen.
  absl::Status Start(std::span<const std::string> urls);

 private:
  class Loop;
  const std::unique_ptr<Loop> loop_;
};

}  // namespace keyway::http_server
