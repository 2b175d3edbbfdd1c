// SPDX-License-Identifier: Apache-2.0
//
// The plain HTTP paths beside gRPC: /health, /livez, /readyz, /version, /metrics, /debug/vars, Keyway's own
// /keyway/plugins, the gateway's under /v3, and those of other plugins (http_mounts.h). The same over HTTP/1.1 and HTTP/2.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "calls/call.h"
#include "http1/http_exchange.h"
#include "keyway/http.h"

namespace keyway::api_etcd {

// The failure of a health check before the start has ended. The kernel refuses requests with the same text.
inline constexpr char kStillStarting[] = "etcdserver: member is impaired: it is still starting";

class Connection;
class GatewayCall;

// A request in progress; destroying it abandons the request.
class HttpQuery final : public CallOwner, public HttpExchange {
 public:
  // Answers at once or later, through `exchange`. Call Start() once.
  HttpQuery(Connection* connection, HttpExchange* exchange);
  ~HttpQuery();
  HttpQuery(const HttpQuery&) = delete;
  HttpQuery& operator=(const HttpQuery&) = delete;

  void Start(const HttpRequest& request);
  // Whether a body is of use; then it follows in pieces, with its end.
  bool wants_body() const { return gateway_ != nullptr || held_.has_value(); }
  // More of it should wait.
  bool is_busy() const;
  void OnBody(std::string_view bytes);
  void OnBodyEnd();
  void OnBodyLate();
  // The client has taken some of an answer that is still open.
  void OnRoom();
  void OnCallDone(Call* call) override;

 private:
  enum class Kind { kHealth, kChecks, kVersion, kDebugVars, kAlive };
  struct Check {
    const char* name;
    std::string failure;  // empty: ok
    bool is_done = false;
  };

  // ---- of the answer that goes out through `exchange_`, with what pages may do with it ----
  void Respond(HttpResponse response) override;
  void Append(std::string_view bytes) override { exchange_->Append(bytes); }
  void End() override { exchange_->End(); }
  void Abort() override { exchange_->Abort(); }
  bool HasRoom() const override { return exchange_->HasRoom(); }

  bool CheckConnection();
  bool CheckHost(const HttpRequest& request);
  bool CheckOrigin(const HttpRequest& request);
  bool CheckConfinement(const HttpRequest& request);
  void StartMount(const HttpRequest& request, std::string_view path, std::string_view query);
  void RespondAfterBody(const HttpRequest& request, HttpResponse response);
  void SendHeld();
  void StartGateway(const HttpRequest& request, std::string_view path);
  void StartHealth(std::string_view query);
  void StartChecks(std::string_view root, std::string_view path, std::string_view query);
  bool StartLifecycleProbe(std::string_view path);
  void StartStatus(Kind kind);
  void Metrics(bool takes_gzip);
  void Plugins();
  void NextCheck();
  void ReadKey(bool is_serializable);
  bool IsHeldBackByStart() const;
  void FinishHealth(std::string_view reason);
  void FinishChecks();
  void FinishVersion(const kw_reply* maybe_reply);
  void FinishDebugVars(const kw_reply* maybe_reply);

  Connection* const connection_;
  IoThread* const io_;
  HttpExchange* const exchange_;
  const kw_http_mount* maybe_mount_ = nullptr;  // The handler of the request's path.
  std::string allowed_origin_;
  std::unique_ptr<GatewayCall> gateway_;
  std::optional<HttpResponse> held_;  // A handler's response, until the request's body has ended.
  size_t skipped_body_bytes_ = 0;
  Kind kind_ = Kind::kHealth;
  std::string root_;  // "readyz" or "livez". /health counts as one of the two.
  bool is_verbose_ = false;
  std::vector<Check> checks_;
  size_t check_index_ = 0;
  Call* maybe_call_ = nullptr;
};

// True if "name" or "name=..." is in the query; `out` gets every value, if not NULL.
bool QueryHas(std::string_view query, std::string_view name, std::vector<std::string>* out);

std::string_view ReasonPhrase(int status);

}  // namespace keyway::api_etcd
