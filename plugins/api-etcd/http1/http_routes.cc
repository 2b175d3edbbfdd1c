// SPDX-License-Identifier: Apache-2.0
//
// The routes, with etcd's bodies.
#include "http1/http_routes.h"

#include <sys/resource.h>

#include <algorithm>
#include <sstream>
#include <utility>

#include "etcd_version.h"
#include "gateway/gateway.h"
#include "gateway/gateway_metadata.h"
#include "http1/host_names.h"
#include "keyway/gzip.hpp"
#include "sockets/connection.h"
#include "text/quote_json.h"

namespace keyway::api_etcd {
namespace {

constexpr uint64_t kProbeTimeoutNs = 5'000'000'000;
constexpr size_t kHeldResponseBytesMax = 4096;
constexpr std::string_view kConsolePath = "/ui/";
constexpr std::string_view kProbeKey = "health";
constexpr const char* kNonLearner = "non_learner";
constexpr const char* kDataCorruption = "data_corruption";
constexpr const char* kSerializableRead = "serializable_read";
constexpr const char* kLinearizableRead = "linearizable_read";

HttpResponse NotFound() {
  HttpResponse response;
  response.status = 404;
  response.body = "404 page not found\n";
  return response;
}
HttpResponse ProbeResponse(std::string_view failure) {
  HttpResponse response;
  response.status = failure.empty() ? 200 : 503;
  response.body = std::string(failure.empty() ? "ok" : failure) + "\n";
  return response;
}
HttpResponse MethodNotAllowed() {
  HttpResponse response;
  response.status = 405;
  response.allows_get_only = true;
  response.body = "Method Not Allowed\n";
  return response;
}

// Other clients receive 404 for the root, as from etcd.
bool IsBrowserAtRoot(const HttpRequest& request, std::string_view path) {
  return path == "/" && request.method == "GET" && request.Field("accept").starts_with("text/html");
}

// The location is relative, so a proxy may add a prefix.
HttpResponse RedirectToConsole() {
  HttpResponse response;
  response.status = 307;
  response.headers.emplace_back("location", kConsolePath.substr(1));
  return response;
}

// A page that was loaded without TLS does not have the origin of a TLS port. The reverse is allowed, because a proxy may
// have ended the TLS connection.
bool IsOwnOrigin(const HttpRequest& request, bool is_tls) {
  const std::string_view origin = request.Field("origin");
  const size_t scheme = origin.find("://");
  if (scheme == std::string_view::npos || origin.substr(scheme + 3) != request.host) return false;
  return !is_tls || origin.starts_with("https://");
}

int32_t AppendToString(void* self, kw_slice bytes) {
  static_cast<std::string*>(self)->append(View(bytes));
  return KW_OK;
}

// Looked up by name, since probes are seldom: as in etcd there is no result of a check that nobody has asked for.
void CountCheck(const kw_host* host, std::string_view type, std::string_view name, bool is_well) {
  const LogField kind("type", type), of("name", name);
  Gauge(host, "etcd_server_healthcheck", "The result of each kind of healthcheck.", {kind, of})
      .Set(is_well ? 1 : 0);
  Counter(host, "etcd_server_healthchecks_total", "The total number of each kind of healthcheck.",
          {kind, of, LogField("status", is_well ? "success" : "error")})
      .Add();
}

}  // namespace

std::string_view ReasonPhrase(int status) {
  switch (status) {
    case 200:
      return "OK";
    case 307:
      return "Temporary Redirect";
    case 308:
      return "Permanent Redirect";
    case 400:
      return "Bad Request";
    case 401:
      return "Unauthorized";
    case 403:
      return "Forbidden";
    case 404:
      return "Not Found";
    case 405:
      return "Method Not Allowed";
    case 409:
      return "Conflict";
    case 413:
      return "Content Too Large";
    case 415:
      return "Unsupported Media Type";
    case 421:
      return "Misdirected Request";
    case 429:
      return "Too Many Requests";
    case 431:
      return "Request Header Fields Too Large";
    case 500:
      return "Internal Server Error";
    case 501:
      return "Not Implemented";
    case 503:
      return "Service Unavailable";
    case 504:
      return "Gateway Timeout";
    default:
      return "Error";
  }
}

bool QueryHas(std::string_view query, std::string_view name, std::vector<std::string>* out) {
  bool found = false;
  while (!query.empty()) {
    const size_t end = std::min(query.find('&'), query.size());
    const std::string_view pair = query.substr(0, end);
    query.remove_prefix(std::min(end + 1, query.size()));
    const size_t equals = pair.find('=');
    if (pair.substr(0, equals) != name) continue;
    found = true;
    if (out != nullptr) {
      out->emplace_back(equals == std::string_view::npos ? "" : pair.substr(equals + 1));
    }
  }
  return found;
}

HttpQuery::HttpQuery(Connection* connection, HttpExchange* exchange)
    : connection_(connection), io_(connection->io()), exchange_(exchange) {}

HttpQuery::~HttpQuery() {
  if (maybe_call_ != nullptr) connection_->account().Leave(maybe_call_);
}

// Refuses a client whose certificate the authenticator has refused, and any request on a port that is for gRPC only.
bool HttpQuery::CheckConnection() {
  if (connection_->identity_status().code != KW_OK) {
    Respond(ErrorResponse(connection_->identity_status()));
    return false;
  }
  if (connection_->role() != PortRole::kGrpcOnly) return true;
  HttpResponse response = NotFound();
  response.body =
      "This port serves only gRPC. Send HTTP requests to a URL in the api-etcd option http_listen.\n";
  Respond(std::move(response));
  return false;
}

bool HttpQuery::CheckHost(const HttpRequest& request) {
  if (connection_->is_tls()) return true;
  const Options& options = io_->server().options;
  const bool is_allowed = options.host_names_enforced && connection_->role() != PortRole::kProbes
                              ? IsListedName(request.host, options.host_names)
                              : !MayBeFromBrowser(request) || IsOwnName(request.host, options.own_host_names) ||
                                    !IsOnLoopback(connection_->fd());
  if (is_allowed) return true;
  HttpResponse response;
  response.status = 421;
  response.body =
      "The Host header of this request is not an allowed name of this node. The check prevents DNS rebinding "
      "attacks. Use TLS, or add the name to the api-etcd option host_names (etcd flag: --host-whitelist).\n";
  Respond(std::move(response));
  return false;
}

// A browser names the origin of the page that asks. It sends some requests of a strange page without asking first
// and only hides the answer, so that one that writes must be refused here.
bool HttpQuery::CheckOrigin(const HttpRequest& request) {
  const std::vector<std::string>& allowed = io_->server().options.cors_origins;
  const std::string_view origin = request.Field("origin");
  const auto has = [&](std::string_view name) {
    return std::find(allowed.begin(), allowed.end(), name) != allowed.end();
  };
  if (has("*")) {
    allowed_origin_ = "*";
  } else if (!origin.empty() && has(origin)) {
    allowed_origin_ = origin;
  }
  const size_t scheme = origin.find("://");
  const bool is_own = scheme != std::string_view::npos && origin.substr(scheme + 3) == request.host;
  if (origin.empty() || is_own || !allowed_origin_.empty() || request.method == "GET") return true;
  HttpResponse response;
  response.status = 403;
  response.body =
      "Requests from this origin are not allowed. Add it to the api-etcd option cors_origins (etcd flag: "
      "--cors).\n";
  Respond(std::move(response));
  return false;
}

void HttpQuery::Respond(HttpResponse response) {
  response.allowed_origin = allowed_origin_;
  if (maybe_mount_ != nullptr) AddMountHeaders(*maybe_mount_, &response);
  exchange_->Respond(std::move(response));
}

bool HttpQuery::is_busy() const { return gateway_ != nullptr && gateway_->is_busy(); }
void HttpQuery::OnBody(std::string_view bytes) {
  if (gateway_ != nullptr) return gateway_->OnBody(bytes);
  skipped_body_bytes_ += bytes.size();
  if (skipped_body_bytes_ > io_->server().options.receive_bytes_max() * 2) SendHeld();
}
void HttpQuery::OnBodyEnd() { gateway_ != nullptr ? gateway_->OnBodyEnd() : SendHeld(); }
void HttpQuery::OnBodyLate() { gateway_ != nullptr ? gateway_->OnBodyLate() : SendHeld(); }
void HttpQuery::OnRoom() {
  if (gateway_ != nullptr) gateway_->OnRoom();
}

// A browser names the origin in every POST and WebSocket request, and a page cannot prevent that. The page can only
// turn it into "null". Sec-Fetch-Site also covers a proxy that rewrites the Host header.
bool HttpQuery::CheckConfinement(const HttpRequest& request) {
  if (maybe_mount_ != nullptr || !io_->server().mounts.confines_pages()) return true;
  const bool is_from_own_page = IsOwnOrigin(request, false) || request.Field("origin") == "null" ||
                                request.Field("sec-fetch-site") == "same-origin";
  if (!is_from_own_page) return true;
  Respond(ErrorResponse({KW_PERMISSION_DENIED,
                         "web pages of this node may not call /v3/, because an [[http]] plugin such as the "
                         "read-only console restricts them"}));
  return false;
}

// The option cors_origins does not apply here, because a forwarded request may use the browser's certificate.
void HttpQuery::StartMount(const HttpRequest& request, std::string_view path, std::string_view query) {
  if (request.method != "GET" && !request.Field("origin").empty() &&
      !IsOwnOrigin(request, connection_->is_tls())) {
    return Respond(
        ErrorResponse({KW_PERMISSION_DENIED, "requests from pages of other origins are not allowed"}));
  }
  MountAnswer answer = CallMount(*maybe_mount_, request.method, path, query);
  if (!answer.forward_to.empty()) {
    if (io_->server().options.gateway.is_enabled) return StartGateway(request, answer.forward_to);
    return Respond(
        ErrorResponse({KW_UNIMPLEMENTED,
                       "the api-etcd option json_gateway is false. Enable it, or run `keywayctl console`."}));
  }
  if (!connection_->account().MayHold(answer.response.body.size())) {
    return Respond(ErrorResponse(
        {KW_UNAVAILABLE, "the connection's buffer is full of unread responses. Read them, then try again."}));
  }
  RespondAfterBody(request, std::move(answer.response));
}

// An earlier response would end the connection or reset the stream, and some clients then discard it. A held response
// is not counted in the connection's memory, so it must be small.
void HttpQuery::RespondAfterBody(const HttpRequest& request, HttpResponse response) {
  if (request.method != "POST" || response.body.size() > kHeldResponseBytesMax)
    return Respond(std::move(response));
  held_ = std::move(response);
}

void HttpQuery::SendHeld() {
  if (held_.has_value()) Respond(*std::exchange(held_, std::nullopt));
}

void HttpQuery::StartGateway(const HttpRequest& request, std::string_view path) {
  if (!io_->server().options.gateway.is_enabled) return Respond(NotFound());
  if (!CheckConfinement(request)) return;
  const bool is_backup = path == kBackupPath;
  const std::string_view rpc = is_backup ? MethodOf(Rpc::kSnapshot).path : RpcOfPath(path);
  if (rpc.empty()) return Respond(ErrorResponse({KW_NOT_FOUND, "Not Found"}));
  if (request.method != "POST") return Respond(ErrorResponse({KW_UNIMPLEMENTED, "Method Not Allowed"}));
  LocalCall::Metadata metadata;
  // This marker makes the RPC identify its caller by token only, never by the connection's certificate, as in etcd.
  if (maybe_mount_ == nullptr || !io_->server().options.gateway.console_certificate_login)
    metadata.emplace_back("grpcgateway-accept", "application/json");
  const Status status = ReadGatewayMetadata(request, &metadata);
  if (status.code != KW_OK) return Respond(ErrorResponse(status));
  gateway_ = std::make_unique<GatewayCall>(connection_, rpc, std::move(metadata), this);
  if (is_backup) gateway_->SendAsFile();
  if (request.is_websocket) gateway_->ReadFromWebSocket();
}

void HttpQuery::Start(const HttpRequest& request) {
  const std::string_view target = request.target;
  const size_t question = std::min(target.find('?'), target.size());
  const std::string_view path = target.substr(0, question);
  const std::string_view query = question < target.size() ? target.substr(question + 1) : std::string_view();
  if (StartLifecycleProbe(path)) return;
  if (connection_->role() != PortRole::kProbes) maybe_mount_ = io_->server().mounts.Find(path);
  if (!CheckConnection() || !CheckHost(request)) return;
  if (maybe_mount_ != nullptr) return StartMount(request, path, query);
  if (!CheckOrigin(request)) return;
  if (request.method == "OPTIONS") return Respond({});
  constexpr std::string_view kOldRoot = "/v3beta/";
  const bool is_of_gateway = path.starts_with("/v3/") || path.starts_with(kOldRoot);
  const bool is_for_probes = !is_of_gateway && path != "/keyway/plugins" && path != "/debug/vars";
  if (!is_for_probes && connection_->role() == PortRole::kProbes) return Respond(NotFound());
  if (IsBrowserAtRoot(request, path) && connection_->role() != PortRole::kProbes &&
      io_->server().mounts.Find(kConsolePath) != nullptr) {
    return Respond(RedirectToConsole());
  }
  if (path.starts_with("/v3/")) return StartGateway(request, path);
  if (path.starts_with(kOldRoot)) {
    return StartGateway(request, "/v3/" + std::string(path.substr(kOldRoot.size())));
  }
  const auto is_under = [&](std::string_view root) {
    return path == root ||
           (path.starts_with(root) && path[root.size()] == '/' && path.size() > root.size() + 1);
  };
  const bool is_known = path == "/health" || path == "/version" || path == "/metrics" ||
                        path == "/keyway/plugins" || path == "/debug/vars" || is_under("/livez") ||
                        is_under("/readyz");
  if (!is_known) return Respond(NotFound());
  const bool is_long = path == "/metrics" || path == "/keyway/plugins";
  if (is_long && !connection_->account().MayHold(kHttpBytes)) {
    HttpResponse response;
    response.status = 503;
    response.body = "The connection's buffer is full of unread responses. Read them, then try again.\n";
    return Respond(std::move(response));
  }
  if (path == "/metrics")
    return Metrics(TakesGzip(request.Field("accept-encoding")));  // Any method, as etcd.
  if (request.method != "GET") return Respond(MethodNotAllowed());
  if (path == "/version") return StartStatus(Kind::kVersion);
  if (path == "/debug/vars") return StartStatus(Kind::kDebugVars);
  if (path == "/keyway/plugins") return Plugins();
  if (path == "/health") return StartHealth(query);
  if (is_under("/livez")) return StartChecks("livez", path, query);
  StartChecks("readyz", path, query);
}

// Handles the probes for orchestrators, and all pages while the node loads its store. Returns false for the rest.
bool HttpQuery::StartLifecycleProbe(std::string_view path) {
  const Server& server = io_->server();
  // API requests wait, as over gRPC. A client may take a status of 503 as final.
  const bool is_of_api = path.starts_with("/v3/") || path.starts_with("/v3beta/") || path == "/version";
  if (server.is_loading() && !is_of_api) {
    const bool is_liveness = path == "/keyway/alive" || path == "/livez" || path == "/livez/serializable_read";
    Respond(ProbeResponse(is_liveness ? "" : "the node is loading its store"));
  } else if (path == "/keyway/alive") {
    StartStatus(Kind::kAlive);
  } else if (path == "/keyway/safe-to-stop") {
    Respond(ProbeResponse(server.is_safe_to_stop() ? "" : "the other voters do not form a healthy quorum"));
  } else {
    return false;
  }
  return true;
}

// The kernel knows whether the cluster goes back to an older one.
void HttpQuery::StartStatus(Kind kind) {
  kind_ = kind;
  Call* const call = io_->NewCall(&connection_->account(), this, Rpc::kStatus);
  call->Init(&call->request, KW_REQ_STATUS, io_->now_ns() + kProbeTimeoutNs);
  call->request.caller.kind = KW_CALLER_INTERNAL;
  maybe_call_ = call;
  connection_->account().Submit(call);
}

void HttpQuery::FinishVersion(const kw_reply* maybe_reply) {
  const Options& options = io_->server().options;
  std::string cluster = maybe_reply == nullptr ? "" : DowngradeTarget(*maybe_reply);
  if (cluster.empty()) cluster = options.StorageVersion();
  HttpResponse response;
  response.content_type = "application/json";
  response.body = "{\"etcdserver\":" + QuoteJson(options.etcd_version) +
                  ",\"etcdcluster\":" + QuoteJson(cluster) + ",\"storage\":" + QuoteJson(cluster) + "}";
  Respond(std::move(response));
}

// Serves the variables that etcd itself publishes through Go's expvar package, without those of the Go runtime.
void HttpQuery::FinishDebugVars(const kw_reply* maybe_reply) {
  rlimit files = {};
  getrlimit(RLIMIT_NOFILE, &files);
  std::ostringstream body;
  body << "{\n\"file_descriptor_limit\": " << files.rlim_cur;
  if (maybe_reply != nullptr && maybe_reply->status != nullptr) {
    const kw_status& status = *maybe_reply->status;
    const uint64_t id = io_->server().member_id();
    body << ",\n\"raft.status\": " << std::hex << R"({"id":")" << id << R"(","lead":")" << status.leader
         << std::dec << R"(","term":)" << status.raft_term << R"(,"commit":)" << status.raft_index
         << R"(,"applied":)" << status.raft_applied_index << R"(,"raftState":")"
         << (id != 0 && status.leader == id ? "StateLeader" : "StateFollower") << "\"}";
  }
  HttpResponse response;
  response.content_type = "application/json; charset=utf-8";
  response.body = body.str() + "\n}\n";
  Respond(std::move(response));
}

void HttpQuery::Metrics(bool takes_gzip) {
  const kw_exposition* const exposition = io_->server().exposition;
  if (exposition == nullptr) return Respond(NotFound());
  // A thousand may ask at once: it is written once a turn, and packed once.
  auto& [text, packed] = io_->metrics_text();
  kw_writer writer = {&text, &AppendToString};
  kw_error error = NoError();
  const int32_t code = text.empty() ? exposition->render(io_->server().host, &writer, &error) : KW_OK;
  if (code != KW_OK) text.clear();
  if (code == KW_NOT_FOUND) return Respond(NotFound());
  HttpResponse response;
  if (code != KW_OK) {
    response.status = 503;
    response.body = std::string(error.text) + "\n";
    return Respond(std::move(response));
  }
  if (takes_gzip && packed.empty()) packed = Gzip(text);
  response.content_type = exposition->content_type(io_->server().host);
  response.is_packed = takes_gzip;
  response.body = takes_gzip ? packed : text;
  Respond(std::move(response));
}

void HttpQuery::Plugins() {
  const kw_kernel* const kernel = io_->server().kernel;
  if (kernel->plugins == nullptr) return Respond(NotFound());
  HttpResponse response;
  response.content_type = "application/json";
  kw_writer writer = {&response.body, &AppendToString};
  if (kernel->plugins(io_->server().host, &writer) != KW_OK) response.status = 503;
  Respond(std::move(response));
}

void HttpQuery::StartHealth(std::string_view query) {
  kind_ = Kind::kHealth;
  std::vector<std::string> values;
  const bool is_serializable =
      QueryHas(query, "serializable", &values) && std::count(values.begin(), values.end(), "true") > 0;
  std::vector<std::string> excluded;
  QueryHas(query, "exclude", &excluded);
  const auto asks = [&](const char* alarm) {
    return std::count(excluded.begin(), excluded.end(), alarm) == 0;
  };
  if (io_->server().is_corrupt() && asks("CORRUPT")) return FinishHealth("ALARM CORRUPT");
  if (io_->server().has_no_space() && asks("NOSPACE")) return FinishHealth("ALARM NOSPACE");
  if (!is_serializable && io_->server().leader_id() == 0) return FinishHealth("RAFT NO LEADER");
  root_ = is_serializable ? "livez" : "readyz";
  ReadKey(is_serializable);
}

void HttpQuery::ReadKey(bool is_serializable) {
  const Server& server = io_->server();
  const bool is_catching_up = server.impairment() == KW_IMPAIRED_CATCHING_UP;
  // A member that joins or installs a snapshot has no keys to read. A failed liveness probe would restart the transfer,
  // so a response of the core thread is enough.
  const bool is_liveness = is_serializable && root_ != "readyz";
  if (is_liveness && (is_catching_up || server.is_starting())) return StartStatus(kind_);
  Call* const call = io_->NewCall(&connection_->account(), this, Rpc::kRange);
  kw_range_request* const request = call->Init(&call->range, KW_REQ_RANGE, io_->now_ns() + kProbeTimeoutNs);
  request->req.flags = is_serializable ? KW_REQ_SERIALIZABLE : 0;
  // An impaired member refuses such a read at once, and names the cause. A start may be just about to end.
  const bool is_almost_ready = server.impairment() == KW_IMPAIRED_STARTING && server.leader_id() != 0;
  if (is_serializable ? is_catching_up : !is_almost_ready) request->req.flags |= KW_REQ_REDIRECTABLE;
  request->req.caller.kind = KW_CALLER_INTERNAL;
  call->input.Append(kProbeKey);
  request->range.key = call->input.slice();
  request->range.limit = 1;
  maybe_call_ = call;
  connection_->account().Submit(call);
}

// A read can complete before the start has. Without a quorum, the checks that need none pass as in etcd, because an
// orchestrator that starts the members one after the other may wait for them.
bool HttpQuery::IsHeldBackByStart() const {
  const Server& server = io_->server();
  return root_ == "readyz" && server.is_starting() && !server.AwaitsOtherMembers(io_->now_ns());
}

void HttpQuery::OnCallDone(Call* call) {
  maybe_call_ = nullptr;
  // Any response of the core thread counts, even a refusal. The probe's own timeout detects a core that hangs.
  if (kind_ == Kind::kAlive) return Respond(ProbeResponse(""));
  if (kind_ == Kind::kVersion) return FinishVersion(call->reply);
  if (kind_ == Kind::kDebugVars) return FinishDebugVars(call->reply);
  Status status = call->status();
  // A probe has no user: that the question came far enough to be refused is healthy.
  if (status.code == KW_PERMISSION_DENIED || status.code == KW_UNAUTHENTICATED) status = {};
  // A member whose log has stalled completes reads for a while, although it sends its clients elsewhere.
  const bool is_impaired = io_->server().is_serving() && io_->server().impairment() != KW_IMPAIRED_NONE;
  const bool is_linearizable =
      call->request.kind == KW_REQ_RANGE && (call->request.flags & KW_REQ_SERIALIZABLE) == 0;
  if (status.code == KW_OK && is_linearizable && is_impaired)
    status = {KW_UNAVAILABLE, "etcdserver: member is impaired: see member_impaired in its log"};
  if (status.code == KW_OK && is_linearizable && io_->server().is_closed())
    status = {KW_UNAVAILABLE, "etcdserver: server stopped: the cluster is closed: run keywayctl doctor"};
  if (kind_ == Kind::kHealth) {
    if (status.code == KW_OK && IsHeldBackByStart()) status = {KW_UNAVAILABLE, kStillStarting};
    FinishHealth(status.code == KW_OK ? "" : "RANGE ERROR:" + status.text);
    return;
  }
  Check& check = checks_[check_index_++];
  check.is_done = true;
  if (status.code != KW_OK) check.failure = status.text;
  NextCheck();
}

void HttpQuery::FinishHealth(std::string_view reason) {
  HttpResponse response;
  const ServerMetrics& metrics = io_->server().metrics;
  (reason.empty() ? metrics.healthy : metrics.unhealthy).Add();
  response.body = "{\"health\":\"true\",\"reason\":\"\"}";
  if (!reason.empty()) {
    response.status = 503;
    response.body = "{\"health\":\"false\",\"reason\":" + QuoteJson(reason) + "}\n";
  }
  Respond(std::move(response));
}

void HttpQuery::StartChecks(std::string_view root, std::string_view path, std::string_view query) {
  kind_ = Kind::kChecks;
  root_ = root;
  is_verbose_ = QueryHas(query, "verbose", nullptr);
  std::vector<std::string> excluded;
  QueryHas(query, "exclude", &excluded);
  // Standby members and read replicas are the learners that serve every request.
  const Server& server = io_->server();
  if (__atomic_load_n(&server.state->is_learner, __ATOMIC_ACQUIRE) != 0 && !server.is_learner()) {
    QueryHas(query, "exclude_on_standby", &excluded);
  }
  const std::string_view wanted =
      path.size() > root.size() + 2 ? path.substr(root.size() + 2) : std::string_view();
  std::vector<const char*> names = {kSerializableRead};
  if (root == "readyz") names = {kNonLearner, kDataCorruption, kSerializableRead, kLinearizableRead};
  for (const char* name : names) {
    if (!wanted.empty() && wanted != name) continue;
    if (std::find(excluded.begin(), excluded.end(), name) != excluded.end()) continue;
    checks_.push_back({name, "", false});
  }
  if (!wanted.empty() && checks_.empty()) return Respond(NotFound());
  NextCheck();
}

void HttpQuery::NextCheck() {
  while (check_index_ < checks_.size()) {
    Check& check = checks_[check_index_];
    const std::string_view name = check.name;
    if (name == kSerializableRead) return ReadKey(true);
    if (name == kLinearizableRead) return ReadKey(false);
    if (name == kNonLearner && io_->server().is_learner()) {
      check.failure = "not supported for learner";
    }
    if (name == kDataCorruption && io_->server().is_corrupt()) {
      check.failure = "alarm activated: CORRUPT";
    }
    check.is_done = true;
    ++check_index_;
  }
  FinishChecks();
}

void HttpQuery::FinishChecks() {
  const bool have_passed = std::ranges::all_of(checks_, [](const Check& one) { return one.failure.empty(); });
  if (have_passed && !checks_.empty() && IsHeldBackByStart()) checks_.back().failure = kStillStarting;
  HttpResponse response;
  bool has_failed = false;
  std::string lines;
  for (const Check& check : checks_) {
    CountCheck(io_->server().host, root_, check.name, check.failure.empty());
    if (check.failure.empty()) {
      lines += "[+]" + std::string(check.name) + " ok\n";
    } else {
      lines += "[-]" + std::string(check.name) + " failed: " + check.failure + "\n";
      has_failed = true;
    }
  }
  if (has_failed) {
    response.status = 503;
    response.body = lines + "\n";
  } else {
    response.body = (is_verbose_ ? lines : "") + "ok\n";
  }
  Respond(std::move(response));
}

}  // namespace keyway::api_etcd
