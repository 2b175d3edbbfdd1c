// SPDX-License-Identifier: Apache-2.0
//
// One HTTP request and its answer, whichever version of HTTP they come by.
#pragma once

#include <strings.h>

#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace keyway::api_etcd {

// The views live as long as the call that gets them.
struct HttpRequest {
  std::string_view method;
  std::string_view target;  // Path and query as on the request line.
  std::string_view host;    // The name by which the client calls us.
  std::vector<std::pair<std::string_view, std::string_view>> fields;
  bool is_websocket = false;

  // The first field of this name; empty if there is none.
  std::string_view Field(std::string_view name) const { return Find(name).value_or(std::string_view()); }
  bool Has(std::string_view name) const { return Find(name).has_value(); }
  std::optional<std::string_view> Find(std::string_view name) const {
    for (const auto& [key, value] : fields) {
      if (key.size() == name.size() && strncasecmp(key.data(), name.data(), name.size()) == 0) return value;
    }
    return std::nullopt;
  }
};

struct HttpResponse {
  int status = 200;
  std::string content_type = "text/plain; charset=utf-8";  // It is always sent with "nosniff".
  bool allows_get_only = false;  // Adds "allow: GET".
  bool is_packed = false;        // The body is gzip.
  bool is_open = false;          // More of the body follows: HttpExchange::Append(), then End().
  std::string allowed_origin;    // Whose pages may read it; empty: none.
  std::string challenge;         // The value of WWW-Authenticate; empty: none.
  std::vector<std::pair<std::string_view, std::string_view>>
      headers;  // Further ones. They outlive the response.
  std::string body;
};

// What pages of an allowed origin may do.
inline constexpr std::string_view kCorsMethods = "POST, GET, OPTIONS, PUT, DELETE";
inline constexpr std::string_view kCorsHeaders = "accept, content-type, authorization";

// One request that waits for its answer. Whoever answers may be destroyed by Respond() and End().
class HttpExchange {
 public:
  virtual void Respond(HttpResponse response) = 0;
  // `bytes` is not empty. A WebSocket message ends with the bytes that end in a line break.
  virtual void Append(std::string_view bytes) = 0;
  virtual void End() = 0;
  // Breaks off an open response, so that the client cannot take it for complete.
  virtual void Abort() = 0;
  // False: the client has much to take of what was appended.
  virtual bool HasRoom() const = 0;

 protected:
  ~HttpExchange() = default;
};

}  // namespace keyway::api_etcd
