// SPDX-License-Identifier: Apache-2.0
//
// A blocking HTTP client on top of libcurl. Each request opens its own connection and reads the certificate files
// again, so renewed files take effect at once. Redirects are never followed.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "http/curl.h"

namespace keyway::http {

// Paths of PEM files. An empty path is not used.
struct TlsFiles {
  std::string ca_file;  // Replaces the system's CAs.
  std::string cert_file, key_file;
};

// AWS Signature Version 4. A request with an empty `service` is not signed.
struct AwsSignature {
  std::string service, region, access_key, secret_key;
};

struct Request {
  std::string method = "GET";
  std::string url;
  std::vector<std::string> headers;  // "Name: value"
  std::string_view body;             // Sent with PUT and POST only.
  TlsFiles tls;
  AwsSignature signature;
  bool bypasses_proxy = false;  // Requests to loopback always do.

  int64_t timeout_ms = 0;          // For the whole request; 0 means no limit.
  int64_t stall_timeout_s = 30;    // The request fails after this long below one byte per second.
  int64_t upload_bytes_per_s = 0;  // 0 means no limit.
  int stop_fd = -1;                // The request is aborted when this descriptor becomes readable.

  // If set, receives the body of a 2xx response instead of Response::body. Returning false aborts the request with
  // CURLE_WRITE_ERROR.
  std::function<bool(int status, std::string_view bytes)> on_body;
};

struct Response {
  CURLcode code = CURLE_OK;
  std::string error;  // Why the transfer failed; empty exactly if `code` is CURLE_OK.
  int status = 0;     // 0 if no response arrived.
  std::string body;   // At most 4 MiB; a longer body fails the transfer.
  std::string etag;
  int64_t retry_after_s = 0;

  [[nodiscard]] bool IsSuccess() const { return code == CURLE_OK && status >= 200 && status < 300; }
  // Returns whether the connection failed in a way that a retry may fix.
  [[nodiscard]] bool IsNetworkFailure() const;
};

// Sends one request. Any thread may call this. The caller must block or ignore SIGPIPE.
Response Send(const Request& request);

// Shortens text from a server and replaces its control characters, so that an error message can quote it.
std::string SanitizeServerText(std::string_view text);

}  // namespace keyway::http
