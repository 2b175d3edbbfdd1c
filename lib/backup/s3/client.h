// SPDX-License-Identifier: Apache-2.0
//
// Sends the requests for one bucket: it builds their URLs, adds checksums, signs them and retries them. The
// connection stays open between requests.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>

#include "backup/s3/credentials.h"

namespace keyway::s3 {

struct Request {
  enum class Patience : uint8_t {
    kNormal,
    kLong,    // The server may be silent for many minutes, as while it joins the parts of an upload.
    kCleanup  // The request is sent even if the caller is stopping, with a short timeout.
  };

  std::string method;
  std::string key;
  std::string query;  // Percent-encoded and sorted by name, as the signature requires.
  std::string_view body;
  std::string range;            // "bytes=0-99"
  std::string if_match;         // The ETag that the object must have.
  bool creates_object = false;  // A whole upload, or the start of a multipart upload.
  Patience patience = Patience::kNormal;
  std::function<bool(int status, std::string_view bytes)> on_body;  // See http::Request.
  std::function<void(uint64_t bytes)> on_length;                    // See http::Request.
};

// Belongs to one thread.
class Client {
 public:
  // Requests and waits are aborted when `stop_fd` becomes readable. If the settings are invalid, every request fails.
  Client(S3Access access, std::string bucket, int stop_fd);
  Client(const Client&) = delete;
  Client& operator=(const Client&) = delete;

  // Sends the request until it succeeds, fails permanently or runs out of attempts.
  Reply Send(const Request& request);

  // These are the steps of Send(), for a caller that changes its request between attempts.
  [[nodiscard]] Backoff StartBackoff() const { return {settings_.attempts_max, stop_fd_}; }
  Reply SendOnce(const Request& request);
  // Removes the cause of a failure if possible, and waits. Returns whether to send the request again.
  bool PrepareRetry(const Reply& reply, Backoff* backoff);

  // The error names the bucket, the cause and, where one is known, the remedy.
  PlaceStatus DescribeFailure(const Reply& reply) const;
  [[nodiscard]] std::string FormatUrl(const std::string& key) const { return "s3://" + bucket_ + "/" + key; }
  [[nodiscard]] const S3Access& access() const { return access_; }
  [[nodiscard]] const Settings& settings() const { return settings_; }

 private:
  const S3Access access_;
  const std::string bucket_;
  const int stop_fd_;
  Settings settings_;
  const std::string settings_error_;
  CredentialProvider credentials_;
  bool is_virtual_host_;
  StallTimeout stall_timeout_;
  http::Session session_;
};

}  // namespace keyway::s3
