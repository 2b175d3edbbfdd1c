// SPDX-License-Identifier: Apache-2.0
//
// The browser's side of `keywayctl console`: one HTTP/1.1 request and its response on a blocking loopback socket.
// Every response closes the connection, so a request's end can never be confused with another request.
#pragma once

#include <chrono>
#include <map>
#include <string>
#include <string_view>

namespace keyway::ctl {

// An object belongs to one thread.
class BrowserConnection {
 public:
  // Takes ownership of the descriptor.
  explicit BrowserConnection(int descriptor);
  ~BrowserConnection();
  BrowserConnection(const BrowserConnection&) = delete;
  BrowserConnection& operator=(const BrowserConnection&) = delete;

  // These return false if the request is malformed, too large or too slow. They have sent the error then.
  bool ReadHead();
  bool ReadBody(std::string* body);

  [[nodiscard]] const std::string& method() const { return method_; }
  [[nodiscard]] const std::string& path() const { return path_; }  // Without the query.
  // `name` is in lower case. The result is empty if there is no such header.
  [[nodiscard]] std::string FindHeader(const std::string& name) const;
  [[nodiscard]] int descriptor() const { return descriptor_; }

  // Every response has the console's security headers. `more_headers` are whole lines.
  void Respond(int status, std::string_view type, std::string_view body, std::string_view more_headers = {});
  // `code` is gRPC's, and the body has the JSON gateway's format.
  void RespondError(int status, int code, const std::string& message);
  // Starts a chunked response. If EndStream() is not called, the browser sees a broken response.
  void BeginStream(std::string_view type, std::string_view more_headers = {});
  bool AppendToStream(std::string_view bytes);
  void EndStream() { Write("0\r\n\r\n"); }

 private:
  bool ParseHead(std::string_view head);
  bool ReadMore();
  bool Write(std::string_view bytes) const;
  void WriteHead(int status, std::string_view type, std::string_view more_headers) const;

  const int descriptor_;
  std::chrono::steady_clock::time_point read_deadline_;
  std::string input_, method_, path_;
  std::map<std::string, std::string> headers_;
};

// Returns {"code": ..., "message": ...}.
std::string FormatErrorJson(int code, const std::string& message);

}  // namespace keyway::ctl
