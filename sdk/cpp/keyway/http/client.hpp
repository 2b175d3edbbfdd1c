// SPDX-License-Identifier: Apache-2.0
//
// A blocking HTTP client on top of libcurl. Send() makes one request on a connection of its own. A Session keeps its
// connections for the next request. Renewed certificate files take effect at once, and redirects are never followed.
#pragma once

#include <fcntl.h>
#include <linux/sockios.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cctype>
#include <chrono>
#include <cstdint>
#include <cstdlib>
#include <ctime>
#include <functional>
#include <map>
#include <memory>
#include <new>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "keyway/http/aws_signature.hpp"
#include "keyway/http/curl.hpp"
#include "keyway/http/url.hpp"

namespace keyway::http {

// Paths of PEM files. An empty path is not used.
struct TlsFiles {
  std::string ca_file;  // Replaces the system's CAs.
  std::string cert_file, key_file;
};

struct Request {
  std::string method = "GET";
  std::string url;
  std::vector<std::string> headers;  // "Name: value"
  std::string_view body;             // Sent with PUT and POST only.
  TlsFiles tls;
  AwsSignature signature;
  bool bypasses_proxy = false;  // Requests to loopback always do.
  std::string unix_socket;  // If set, the path of a socket that takes the place of the URL's host and port.

  int64_t timeout_ms = 0;          // For the whole request; 0 means no limit.
  int64_t stall_timeout_s = 30;    // The request fails if no byte moves for this long; 0 means no limit.
  int64_t upload_bytes_per_s = 0;  // 0 means no limit.
  int stop_fd = -1;                // The request is aborted when this descriptor becomes readable.

  // If set, receives the body of a 2xx response instead of Response::body. Returning false aborts the request with
  // CURLE_WRITE_ERROR.
  std::function<bool(int status, std::string_view bytes)> on_body;
  // If set, receives the Content-Length of each response that has one, before its body.
  std::function<void(uint64_t bytes)> on_length;
};

struct Response {
  CURLcode code = CURLE_OK;
  std::string error;  // Why the transfer failed; empty exactly if `code` is CURLE_OK.
  int status = 0;     // 0 if no response arrived.
  std::string body;   // At most 4 MiB; a longer body fails the transfer.
  std::string etag;
  int64_t retry_after_s = 0;
  std::map<std::string, std::string> headers;  // By their names in lower case. At most 100 are kept.
  int64_t longest_stall_ms = 0;                // The longest time in which no byte moved.

  [[nodiscard]] bool IsSuccess() const { return code == CURLE_OK && status >= 200 && status < 300; }
  // Returns whether the connection failed in a way that a retry may fix.
  [[nodiscard]] bool IsNetworkFailure() const;
};

// Sends requests over connections that it keeps open, and parses the CA certificates once for all of them. It belongs to
// one thread at a time, which must block or ignore SIGPIPE.
class Session {
 public:
  Session() = default;
  Session(const Session&) = delete;
  Session& operator=(const Session&) = delete;

  Response Send(const Request& request);

 private:
  friend Response Send(const Request& request);

  Response Perform(const Curl& curl, const Request& request, const Url& url);

  // libcurl caches the system's CA bundle only if its CA directory is not used as well. The directory is therefore left
  // out until a certificate fails the verification.
  bool uses_ca_directory_ = false;
  std::vector<int64_t> tls_file_versions_;  // Of the files with which the connections were made.
  std::set<int> sockets_;
  // This is the last member, because closing its connections updates `sockets_`.
  std::unique_ptr<CURL, decltype(Curl::easy_cleanup)> handle_ = {nullptr, nullptr};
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

// CURLOPT_CA_CACHE_TIMEOUT of libcurl 7.87. A CA that the system no longer trusts is accepted for at most this long.
inline constexpr auto kCaCacheTimeout = static_cast<CURLoption>(CURLOPTTYPE_LONG + 321);
inline constexpr long kCaCacheTimeoutS = 600;

// One request in progress, with the callbacks that libcurl invokes for it.
class Transfer {
 public:
  // `sockets` holds the open sockets of `handle`, and must outlive it.
  Transfer(const Curl& curl, CURL* handle, std::set<int>* sockets, const Request& request)
      : curl_(curl),
        handle_(handle),
        sockets_(sockets),
        request_(request),
        headers_(nullptr, curl.slist_free_all) {}
  Transfer(const Transfer&) = delete;
  Transfer& operator=(const Transfer&) = delete;
  // The handle keeps its connections, but no pointer to this object.
  ~Transfer() {
    curl_.easy_reset(handle_);
    SetProcessOptions();
  }

  Response Run(const Url& url, bool uses_ca_directory) {
    SetProcessOptions();
    SetMessage(url);
    SetSecurity(url, uses_ca_directory);
    SetLimits();
    SetCallbacks();
    if (setup_code_ != CURLE_OK) {
      return {.code = setup_code_,
              .error = std::string("the installed libcurl rejects an option of the request: ") +
                       curl_.easy_strerror(setup_code_)};
    }
    response_.code = curl_.easy_perform(handle_);
    response_.status = ReadStatus();
    curl_off_t retry_after_s = 0;
    curl_.easy_getinfo(handle_, CURLINFO_RETRY_AFTER, &retry_after_s);
    response_.retry_after_s = std::max<int64_t>(retry_after_s, 0);
    if (response_.headers.contains("etag")) response_.etag = response_.headers["etag"];
    if (is_stalled_) {
      response_.code = CURLE_OPERATION_TIMEDOUT;
      response_.error = "the request timed out: nothing was sent or received for " +
                        std::to_string(request_.stall_timeout_s) + " s";
    } else if (response_.body.size() > kBodyBytesMax) {
      response_.error = "the response is larger than 4 MiB";
    } else if (response_.code != CURLE_OK) {
      response_.error = reason_[0] == '\0' ? curl_.easy_strerror(response_.code) : reason_.data();
    }
    return std::move(response_);
  }

 private:
  using Clock = std::chrono::steady_clock;

  template <typename Value>
  void Set(CURLoption option, Value value) {
    const CURLcode code = curl_.easy_setopt(handle_, option, value);
    if (code != CURLE_OK) setup_code_ = code;
  }

  void SetMessage(const Url& url) {
    Set(CURLOPT_URL, request_.url.c_str());
    // "a/../b" is a valid object key, and must not leave its bucket.
    Set(CURLOPT_PATH_AS_IS, 1L);
    Set(CURLOPT_CUSTOMREQUEST, request_.method.c_str());
    Set(CURLOPT_USERAGENT, "keyway");
    const bool has_body = request_.method == "PUT" || request_.method == "POST";
    SignedMessage message = {request_.method, request_.url, request_.headers, has_body ? request_.body : ""};
    const std::vector<std::string> headers =
        request_.signature.service.empty()
            ? std::move(message.headers)
            : SignMessage(std::move(message), url, request_.signature, std::time(nullptr));
    for (const std::string& header : headers) {
      curl_slist* const list = curl_.slist_append(headers_.get(), header.c_str());
      if (list == nullptr) throw std::bad_alloc();
      if (headers_ == nullptr) headers_.reset(list);
    }
    Set(CURLOPT_HTTPHEADER, headers_.get());
    if (!has_body) return;
    Set(CURLOPT_POSTFIELDSIZE_LARGE, static_cast<curl_off_t>(request_.body.size()));
    // NOLINTNEXTLINE(bugprone-suspicious-stringview-data-usage): the size was set above.
    Set(CURLOPT_POSTFIELDS, request_.body.empty() ? "" : request_.body.data());
  }

  void SetSecurity(const Url& url, bool uses_ca_directory) {
    const bool has_socket = !request_.unix_socket.empty();
    if (has_socket) Set(CURLOPT_UNIX_SOCKET_PATH, request_.unix_socket.c_str());
    if (has_socket || request_.bypasses_proxy || url.IsLoopback()) Set(CURLOPT_PROXY, "");
    const TlsFiles& tls = request_.tls;
    if (!tls.ca_file.empty()) {
      Set(CURLOPT_CAINFO, tls.ca_file.c_str());
      // Debian's libcurl would also trust every CA in /etc/ssl/certs.
      Set(CURLOPT_CAPATH, static_cast<const char*>(nullptr));
    }
    // These two only save time, so libcurl may reject them.
    if (!uses_ca_directory) curl_.easy_setopt(handle_, CURLOPT_CAPATH, static_cast<const char*>(nullptr));
    curl_.easy_setopt(handle_, kCaCacheTimeout, kCaCacheTimeoutS);
    if (!tls.cert_file.empty()) Set(CURLOPT_SSLCERT, tls.cert_file.c_str());
    if (!tls.key_file.empty()) Set(CURLOPT_SSLKEY, tls.key_file.c_str());
    Set(CURLOPT_SSLVERSION, static_cast<long>(CURL_SSLVERSION_TLSv1_2));
  }

  // These options also apply while the handle is closed.
  void SetProcessOptions() {
    Set(CURLOPT_NOSIGNAL, 1L);
    curl_.easy_setopt(handle_, kQuickExit, 1L);  // An older libcurl may reject it.
  }

  void SetLimits() {
    Set(CURLOPT_TCP_KEEPALIVE, 1L);
    Set(CURLOPT_DNS_CACHE_TIMEOUT, 0L);  // A new connection must find a service that has moved.
    // The lookup of the host name counts as connecting, and takes five seconds for each silent name server.
    Set(CURLOPT_CONNECTTIMEOUT, std::max(kConnectTimeoutS, static_cast<long>(request_.timeout_ms / 1000)));
    Set(CURLOPT_TIMEOUT_MS, static_cast<long>(request_.timeout_ms));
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
    Set(CURLOPT_SOCKOPTFUNCTION, &Transfer::OnSocketOpened);
    Set(CURLOPT_SOCKOPTDATA, this);
    Set(CURLOPT_CLOSESOCKETFUNCTION, &Transfer::CloseSocket);
    Set(CURLOPT_CLOSESOCKETDATA, sockets_);
    Set(CURLOPT_ERRORBUFFER, reason_.data());
  }

  [[nodiscard]] int ReadStatus() const {
    long status = 0;
    curl_.easy_getinfo(handle_, CURLINFO_RESPONSE_CODE, &status);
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
    constexpr size_t kHeadersMax = 100;
    auto& self = *static_cast<Transfer*>(context);
    self.NoteProgress();
    std::string_view line(bytes, count);
    const size_t colon = line.find(':');
    if (colon == std::string_view::npos || self.response_.headers.size() == kHeadersMax) return count;
    std::string name(line.substr(0, colon));
    for (char& c : name) c = static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
    line.remove_prefix(std::min(line.find_first_not_of(" \t", colon + 1), line.size()));
    self.response_.headers[name] = line.substr(0, line.find_last_not_of("\r\n ") + 1);
    if (name == "content-length" && self.request_.on_length)
      self.request_.on_length(std::strtoull(self.response_.headers[name].c_str(), nullptr, 10));
    return count;
  }

  static int OnSocketOpened(void* context, curl_socket_t socket, curlsocktype) {
    auto& self = *static_cast<Transfer*>(context);
    ::fcntl(socket, F_SETFD, FD_CLOEXEC);
    self.sockets_->insert(socket);
    self.progress_at_ = Clock::now();
    return CURL_SOCKOPT_OK;
  }

  static int CloseSocket(void* sockets, curl_socket_t socket) {
    static_cast<std::set<int>*>(sockets)->erase(socket);
    return ::close(socket);
  }

  static int OnProgress(void* context, curl_off_t, curl_off_t received, curl_off_t, curl_off_t sent) {
    auto& self = *static_cast<Transfer*>(context);
    // libcurl counts a byte as sent when the kernel takes it. On a slow link, only the kernel's queue shows progress.
    const std::array<int64_t, 3> counters = {received, sent, self.CountUnacknowledgedBytes()};
    // Without a socket, the host name is being looked up, which has its own limit.
    if (self.sockets_->empty()) self.progress_at_ = Clock::now();
    if (counters != self.counters_) self.NoteProgress();
    self.counters_ = counters;
    const std::chrono::seconds limit(self.request_.stall_timeout_s);
    self.is_stalled_ = self.is_stalled_ || (limit.count() > 0 && Clock::now() - self.progress_at_ >= limit);
    pollfd stop = {self.request_.stop_fd, POLLIN, 0};
    return self.is_stalled_ || ::poll(&stop, 1, 0) > 0 ? 1 : 0;
  }

  [[nodiscard]] int64_t CountUnacknowledgedBytes() const {
    int64_t total = 0;
    for (const int socket : *sockets_) {
      int bytes = 0;
      if (::ioctl(socket, SIOCOUTQ, &bytes) == 0) total += bytes;
    }
    return total;
  }

  void NoteProgress() {
    const Clock::time_point now = Clock::now();
    const auto stall = std::chrono::duration_cast<std::chrono::milliseconds>(now - progress_at_);
    response_.longest_stall_ms = std::max<int64_t>(response_.longest_stall_ms, stall.count());
    progress_at_ = now;
  }

  const Curl& curl_;
  CURL* const handle_;
  std::set<int>* const sockets_;
  const Request& request_;
  Response response_;
  CURLcode setup_code_ = CURLE_OK;
  std::array<char, CURL_ERROR_SIZE> reason_ = {};
  std::unique_ptr<curl_slist, decltype(Curl::slist_free_all)> headers_;
  std::array<int64_t, 3> counters_ = {};  // Bytes received, sent, and not yet acknowledged.
  Clock::time_point progress_at_ = Clock::now();
  bool is_stalled_ = false;
};

// Returns numbers that change when one of the files is replaced or rewritten.
inline std::vector<int64_t> ReadFileVersions(const TlsFiles& tls) {
  std::vector<int64_t> versions;
  for (const std::string* path : {&tls.ca_file, &tls.cert_file, &tls.key_file}) {
    struct stat info = {};
    if (path->empty() || ::stat(path->c_str(), &info) != 0) continue;
    versions.insert(versions.end(), {static_cast<int64_t>(info.st_ino), info.st_size, info.st_ctim.tv_sec,
                                     info.st_ctim.tv_nsec});
  }
  return versions;
}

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

inline Response Session::Send(const Request& request) {
  std::string error;
  const Curl* const curl = LoadCurl(&error);
  if (curl == nullptr) return {.code = CURLE_FAILED_INIT, .error = error};
  Url url;
  error = ParseUrl(request.url, &url);
  if (!error.empty()) return {.code = CURLE_URL_MALFORMAT, .error = error};
  const AwsSignature& keys = request.signature;
  if (detail::HasLineBreak(keys.access_key + keys.region + keys.service) ||
      std::any_of(request.headers.begin(), request.headers.end(), detail::HasLineBreak)) {
    return {.code = CURLE_BAD_FUNCTION_ARGUMENT,
            .error = "a key, token or header contains a line break: remove it"};
  }
  const std::vector<int64_t> versions = detail::ReadFileVersions(request.tls);
  if (versions != tls_file_versions_) handle_.reset();
  tls_file_versions_ = versions;
  Response response = Perform(*curl, request, url);
  if (response.code != CURLE_PEER_FAILED_VERIFICATION || uses_ca_directory_ || !request.tls.ca_file.empty()) {
    return response;
  }
  uses_ca_directory_ = true;
  return Perform(*curl, request, url);
}

inline Response Session::Perform(const Curl& curl, const Request& request, const Url& url) {
  if (handle_ == nullptr) handle_ = {curl.easy_init(), curl.easy_cleanup};
  if (handle_ == nullptr) throw std::bad_alloc();
  Response response = detail::Transfer(curl, handle_.get(), &sockets_, request).Run(url, uses_ca_directory_);
  // A new handle looks up the host name again, and so may reach a server that responds.
  if (response.code == CURLE_OPERATION_TIMEDOUT || response.code == CURLE_COULDNT_CONNECT) handle_.reset();
  return response;
}

inline Response Send(const Request& request) {
  Session session;
  session.uses_ca_directory_ = true;  // A single request gains nothing from the cache.
  return session.Send(request);
}

inline std::string SanitizeServerText(std::string_view text) {
  constexpr size_t kBytesMax = 400;
  std::string out(text.substr(0, kBytesMax));
  std::replace_if(out.begin(), out.end(), [](unsigned char c) { return c < 0x20 || c == 0x7f; }, ' ');
  return out;
}

}  // namespace keyway::http
