// SPDX-License-Identifier: Apache-2.0
//
// A blocking HTTP client on top of libcurl. Each request opens its own connection and reads the certificate files
// again, so renewed files take effect at once. Redirects are never followed.
#pragma once

#include <poll.h>
#include <strings.h>

#include <algorithm>
#include <array>
#include <cstdint>
#include <functional>
#include <memory>
#include <new>
#include <string>
#include <string_view>
#include <vector>

#include "keyway/http/curl.hpp"
#include "keyway/http/url.hpp"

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
inline Response Send(const Request& request);

// Shortens text from a server and replaces its control characters, so that an error message can quote it.
inline std::string SanitizeServerText(std::string_view text);

// ---- implementation ----

namespace detail {

inline constexpr size_t kBodyBytesMax = size_t{4} << 20;
inline constexpr long kConnectTimeoutS = 10;
// CURLOPT_QUICK_EXIT of libcurl 7.87. Without it, an aborted request waits for the name server.
inline constexpr auto kQuickExit = static_cast<CURLoption>(CURLOPTTYPE_LONG + 322);

// One request in progress, with the callbacks that libcurl invokes for it.
class Transfer {
 public:
  Transfer(const Curl& curl, const Request& request)
      : curl_(curl),
        request_(request),
        headers_(nullptr, curl.slist_free_all),
        handle_(curl.easy_init(), curl.easy_cleanup) {
    if (handle_ == nullptr) throw std::bad_alloc();
  }

  Response Run(const Url& url) {
    SetMessage();
    SetSecurity(url);
    SetLimits();
    SetCallbacks();
    if (setup_code_ != CURLE_OK) {
      return {.code = setup_code_,
              .error = std::string("the installed libcurl rejects an option of the request: ") +
                       curl_.easy_strerror(setup_code_)};
    }
    response_.code = curl_.easy_perform(handle_.get());
    response_.status = ReadStatus();
    curl_off_t retry_after_s = 0;
    curl_.easy_getinfo(handle_.get(), CURLINFO_RETRY_AFTER, &retry_after_s);
    response_.retry_after_s = std::max<int64_t>(retry_after_s, 0);
    if (response_.body.size() > kBodyBytesMax) {
      response_.error = "the response is larger than 4 MiB";
    } else if (response_.code != CURLE_OK) {
      response_.error = reason_[0] == '\0' ? curl_.easy_strerror(response_.code) : reason_.data();
    }
    return std::move(response_);
  }

 private:
  template <typename Value>
  void Set(CURLoption option, Value value) {
    const CURLcode code = curl_.easy_setopt(handle_.get(), option, value);
    if (code != CURLE_OK) setup_code_ = code;
  }

  void SetMessage() {
    Set(CURLOPT_URL, request_.url.c_str());
    // "a/../b" is a valid object key, and must not leave its bucket. libcurl 8.14 refuses to sign a request with this
    // option, so it is set only for a path that needs it.
    const std::string path = request_.url.substr(0, request_.url.find('?')) + "/";
    if (path.find("/./") != std::string::npos || path.find("/../") != std::string::npos) {
      Set(CURLOPT_PATH_AS_IS, 1L);
    }
    Set(CURLOPT_CUSTOMREQUEST, request_.method.c_str());
    Set(CURLOPT_USERAGENT, "keyway");
    for (const std::string& header : request_.headers) {
      curl_slist* const list = curl_.slist_append(headers_.get(), header.c_str());
      if (list == nullptr) throw std::bad_alloc();
      if (headers_ == nullptr) headers_.reset(list);
    }
    Set(CURLOPT_HTTPHEADER, headers_.get());
    if (request_.method != "PUT" && request_.method != "POST") return;
    Set(CURLOPT_POSTFIELDSIZE_LARGE, static_cast<curl_off_t>(request_.body.size()));
    // NOLINTNEXTLINE(bugprone-suspicious-stringview-data-usage): the size was set above.
    Set(CURLOPT_POSTFIELDS, request_.body.empty() ? "" : request_.body.data());
  }

  void SetSecurity(const Url& url) {
    if (request_.bypasses_proxy || url.IsLoopback()) Set(CURLOPT_PROXY, "");
    const TlsFiles& tls = request_.tls;
    if (!tls.ca_file.empty()) {
      Set(CURLOPT_CAINFO, tls.ca_file.c_str());
      // Debian's libcurl would also trust every CA in /etc/ssl/certs.
      Set(CURLOPT_CAPATH, static_cast<const char*>(nullptr));
    }
    if (!tls.cert_file.empty()) Set(CURLOPT_SSLCERT, tls.cert_file.c_str());
    if (!tls.key_file.empty()) Set(CURLOPT_SSLKEY, tls.key_file.c_str());
    Set(CURLOPT_SSLVERSION, static_cast<long>(CURL_SSLVERSION_TLSv1_2));
    const AwsSignature& signature = request_.signature;
    if (signature.service.empty()) return;
    Set(CURLOPT_AWS_SIGV4, ("aws:amz:" + signature.region + ":" + signature.service).c_str());
    Set(CURLOPT_USERNAME, signature.access_key.c_str());
    Set(CURLOPT_PASSWORD, signature.secret_key.c_str());
  }

  void SetLimits() {
    Set(CURLOPT_NOSIGNAL, 1L);
    curl_.easy_setopt(handle_.get(), kQuickExit, 1L);  // An older libcurl may reject it.
    Set(CURLOPT_TCP_KEEPALIVE, 1L);
    Set(CURLOPT_CONNECTTIMEOUT, kConnectTimeoutS);
    Set(CURLOPT_TIMEOUT_MS, static_cast<long>(request_.timeout_ms));
    Set(CURLOPT_LOW_SPEED_LIMIT, 1L);
    Set(CURLOPT_LOW_SPEED_TIME, static_cast<long>(request_.stall_timeout_s));
    Set(CURLOPT_MAX_SEND_SPEED_LARGE, static_cast<curl_off_t>(request_.upload_bytes_per_s));
  }

  void SetCallbacks() {
    Set(CURLOPT_WRITEFUNCTION, &Transfer::OnBody);
    Set(CURLOPT_WRITEDATA, this);
    Set(CURLOPT_HEADERFUNCTION, &Transfer::OnHeader);
    Set(CURLOPT_HEADERDATA, this);
    Set(CURLOPT_NOPROGRESS, 0L);
    Set(CURLOPT_XFERINFOFUNCTION, &Transfer::OnProgress);
    Set(CURLOPT_XFERINFODATA, this);
    Set(CURLOPT_ERRORBUFFER, reason_.data());
  }

  [[nodiscard]] int ReadStatus() const {
    long status = 0;
    curl_.easy_getinfo(handle_.get(), CURLINFO_RESPONSE_CODE, &status);
    return static_cast<int>(status);
  }

  static size_t OnBody(char* bytes, size_t, size_t count, void* context) {
    auto& self = *static_cast<Transfer*>(context);
    const int status = self.ReadStatus();
    if (self.request_.on_body && status < 300)
      return self.request_.on_body(status, {bytes, count}) ? count : 0;
    self.response_.body.append(bytes, count);
    return self.response_.body.size() > kBodyBytesMax ? 0 : count;
  }

  static size_t OnHeader(char* bytes, size_t, size_t count, void* context) {
    constexpr size_t kNameBytes = sizeof "etag:" - 1;
    std::string_view line(bytes, count);
    if (count > kNameBytes && strncasecmp(bytes, "etag:", kNameBytes) == 0) {
      line.remove_prefix(std::min(line.find_first_not_of(" \t", kNameBytes), line.size()));
      static_cast<Transfer*>(context)->response_.etag = line.substr(0, line.find_last_not_of("\r\n ") + 1);
    }
    return count;
  }

  static int OnProgress(void* context, curl_off_t, curl_off_t, curl_off_t, curl_off_t) {
    pollfd stop = {static_cast<Transfer*>(context)->request_.stop_fd, POLLIN, 0};
    return ::poll(&stop, 1, 0) > 0 ? 1 : 0;
  }

  const Curl& curl_;
  const Request& request_;
  Response response_;
  CURLcode setup_code_ = CURLE_OK;
  std::array<char, CURL_ERROR_SIZE> reason_ = {};
  std::unique_ptr<curl_slist, decltype(Curl::slist_free_all)> headers_;
  std::unique_ptr<CURL, decltype(Curl::easy_cleanup)> handle_;  // Last, because it points to the others.
};

inline bool HasLineBreak(const std::string& text) { return text.find_first_of("\r\n") != std::string::npos; }

}  // namespace detail

inline bool Response::IsNetworkFailure() const {
  constexpr std::array kCodes = {CURLE_COULDNT_RESOLVE_PROXY,
                                 CURLE_COULDNT_RESOLVE_HOST,
                                 CURLE_COULDNT_CONNECT,
                                 CURLE_SSL_CONNECT_ERROR,
                                 CURLE_OPERATION_TIMEDOUT,
                                 CURLE_PARTIAL_FILE,
                                 CURLE_GOT_NOTHING,
                                 CURLE_SEND_ERROR,
                                 CURLE_RECV_ERROR,
                                 CURLE_HTTP2,
                                 CURLE_HTTP2_STREAM};
  return std::find(kCodes.begin(), kCodes.end(), code) != kCodes.end();
}

inline Response Send(const Request& request) {
  std::string error;
  const Curl* const curl = LoadCurl(&error);
  if (curl == nullptr) return {.code = CURLE_FAILED_INIT, .error = error};
  Url url;
  error = ParseUrl(request.url, &url);
  if (!error.empty()) return {.code = CURLE_URL_MALFORMAT, .error = error};
  if (detail::HasLineBreak(request.signature.access_key) ||
      std::any_of(request.headers.begin(), request.headers.end(), detail::HasLineBreak)) {
    return {.code = CURLE_BAD_FUNCTION_ARGUMENT,
            .error = "a key, token or header contains a line break: remove it"};
  }
  return detail::Transfer(*curl, request).Run(url);
}

inline std::string SanitizeServerText(std::string_view text) {
  constexpr size_t kBytesMax = 400;
  std::string out(text.substr(0, kBytesMax));
  std::replace_if(out.begin(), out.end(), [](unsigned char c) { return c < 0x20 || c == 0x7f; }, ' ');
  return out;
}

}  // namespace keyway::http
