// SPDX-License-Identifier: Apache-2.0
#include "web/console_calls.h"

#include <google/protobuf/dynamic_message.h>
#include <google/protobuf/util/json_util.h>
#include <strings.h>

#include <algorithm>
#include <iterator>
#include <sstream>
#include <string_view>
#include <utility>

#include "descriptors.h"
#include "keyway/abi.h"
#include "output/json.h"

namespace keyway::ctl {
namespace {

using DynamicPtr = std::unique_ptr<google::protobuf::Message>;

constexpr size_t kIdleClientsMax = 6;
// An idle connection is not read, so it could have been closed unnoticed.
constexpr std::chrono::seconds kClientIdleMax{10};

// One call of the pages.
struct PageCall {
  const char* rpc = nullptr;
  const google::protobuf::MethodDescriptor* method = nullptr;
  std::string token;  // It is empty if the page has not logged in.
  std::vector<DynamicPtr> requests;
  int descriptor = -1;
  std::unique_ptr<Client> client;
  std::unique_ptr<Rpc> running;  // It must be destroyed before `client`.
};

std::string FormatErrorJson(int code, const std::string& message) {
  return Json{{"code", code}, {"message", message}}.dump(-1, ' ', false, Json::error_handler_t::replace);
}

// The JSON gateway uses the same statuses.
int TranslateToHttpStatus(int code) {
  constexpr int kByCode[] = {200, 499, 500, 400, 504, 404, 409, 403, 429,
                             400, 409, 400, 501, 500, 503, 500, 401};
  return code > 0 && code < static_cast<int>(std::size(kByCode)) ? kByCode[code] : 500;
}

DynamicPtr NewDynamicMessage(const google::protobuf::Descriptor* type) {
  // Threads may still use the factory while the process exits.
  static auto* const factory = new google::protobuf::DynamicMessageFactory;
  return DynamicPtr(factory->GetPrototype(type)->New());
}

std::string FormatGatewayJson(const google::protobuf::Message& message) {
  google::protobuf::util::JsonPrintOptions options;
  options.preserve_proto_field_names = true;
  std::string json;
  return google::protobuf::util::MessageToJsonString(message, &json, options).ok() ? json : "{}";
}

// A body is one JSON object, or several for a stream of requests. Returns an error text.
std::string ParsePageRequests(std::string_view body, PageCall* call) {
  const std::string text(body.find_first_not_of(" \t\r\n") == std::string_view::npos ? "{}" : body);
  google::protobuf::util::JsonParseOptions options;
  options.ignore_unknown_fields = true;
  std::istringstream input(text);
  do {
    const auto begin = static_cast<size_t>(input.tellg());
    nlohmann::json object;
    try {
      input >> object;
    } catch (const nlohmann::json::exception&) {
      return "the request is not valid JSON";
    }
    if (!object.is_object()) return "the request is not a JSON object";
    const std::string one = text.substr(begin, static_cast<size_t>(input.tellg()) - begin);
    DynamicPtr& request = call->requests.emplace_back(NewDynamicMessage(call->method->input_type()));
    const auto status = google::protobuf::util::JsonStringToMessage(one, request.get(), options);
    if (!status.ok()) return status.ToString();
  } while (call->method->client_streaming() && !(input >> std::ws).eof());
  return {};
}

// Sends the snapshot's bytes. After an error the response stays unfinished, so the browser discards it.
RpcStatus RelayBackup(const std::shared_ptr<PageCall>& call, BrowserResponse* response) {
  const auto piece = std::make_shared<etcdserverpb::SnapshotResponse>();
  if (!call->running->Receive(piece.get())) return call->running->status();
  response->headers.push_back({"content-disposition", "attachment; filename=\"keyway-backup.db\""});
  response->content_type = "application/octet-stream";
  response->stream = [call, piece](const ChunkWriter& write) {
    do {
      if (!write(piece->blob())) return false;
    } while (call->running->Receive(piece.get()));
    return call->running->has_ended() && call->running->status().ok();
  };
  return {};
}

RpcStatus RelayStream(const std::shared_ptr<PageCall>& call, BrowserResponse* response) {
  const std::shared_ptr<google::protobuf::Message> message = NewDynamicMessage(call->method->output_type());
  if (!call->running->Receive(message.get())) return call->running->status();
  response->stream = [call, message](const ChunkWriter& write) {
    do {
      if (!write(std::string(R"({"result":)").append(FormatGatewayJson(*message)).append("}\n")))
        return false;
    } while (call->running->Receive(message.get()));
    const RpcStatus& status = call->running->status();
    return status.ok() ||
           write(std::string(R"({"error":)").append(FormatErrorJson(status.code, status.text)).append("}\n"));
  };
  return {};
}

// Returns an error only if it has left `response` unchanged.
RpcStatus RunPageCall(const std::shared_ptr<PageCall>& call, BrowserResponse* response) {
  Client* const client = call->client.get();
  if (client->Connect() != kOk) {
    // If the command's password is no longer valid, this code makes the page ask for a login.
    if (client->status().code == KW_INVALID_ARGUMENT) return {RpcStatus::kUnauthenticated, client->error()};
    return {client->status().ok() ? RpcStatus::kUnavailable : client->status().code, client->error()};
  }
  const bool is_stream = call->method->server_streaming();
  // The socket becomes readable when the browser closes it, and that cancels the stream.
  if (is_stream) client->WakeAt(call->descriptor);
  const std::string_view path = call->rpc;
  const bool may_take_long = is_stream || path == kDefragment.path || path == kCompact.path;
  call->running =
      client->StartAs(call->token, call->rpc, may_take_long ? Deadline::max() : client->Timeout());
  for (const DynamicPtr& request : call->requests)
    call->running->Send(*request, request == call->requests.back());
  if (path == kSnapshot.path) return RelayBackup(call, response);
  if (is_stream) return RelayStream(call, response);
  const std::unique_ptr<Rpc> rpc = std::move(call->running);
  const DynamicPtr message = NewDynamicMessage(call->method->output_type());
  if (rpc->Receive(message.get())) {
    response->body = FormatGatewayJson(*message);
    return {};
  }
  RpcStatus status = rpc->status();
  if (status.ok()) status = {RpcStatus::kInternal, "the server ended the call without a response"};
  client->Keep(status);
  if (status.text.empty()) status.text = client->error();
  return status;
}

}  // namespace

void SetHttpError(BrowserResponse* response, int status, int code, const std::string& message) {
  response->status = status;
  response->body = FormatErrorJson(code, message);
}

void ConsoleCalls::Forward(const PageRequest& request, BrowserResponse* response) {
  std::string name = request.rpc + 1;
  std::ranges::replace(name, '/', '.');
  const auto call = std::make_shared<PageCall>();
  call->rpc = request.rpc;
  call->method = Descriptors().FindMethodByName(name);
  call->token = request.authorization;
  call->descriptor = request.descriptor;
  if (strncasecmp(call->token.c_str(), "Bearer ", 7) == 0)
    call->token.erase(0, call->token.find_first_not_of(' ', 7));
  if (const std::string error = ParsePageRequests(request.body, call.get()); !error.empty()) {
    return SetHttpError(response, 400, KW_INVALID_ARGUMENT, error);
  }
  if (call->token.empty() && name == "keywaypb.Session.LogOut") {
    return SetHttpError(response, 400, KW_INVALID_ARGUMENT,
                        "the page has no token of its own, and cannot end that of keywayctl console");
  }
  // A page that logs in by itself must not depend on the command's password, which it may have changed.
  const bool logs_in = call->token.empty() && name != "etcdserverpb.Auth.Authenticate" &&
                       context_.flags.token.empty() && !context_.flags.user.empty();
  call->client = TakeClient(logs_in);
  RpcStatus status = RunPageCall(call, response);
  if (status.code == RpcStatus::kUnauthenticated && logs_in) {
    // The command's own token has expired, and a new client logs in again.
    call->running.reset();
    call->client = std::make_unique<Client>(context_);
    status = RunPageCall(call, response);
  }
  if (!status.ok()) SetHttpError(response, TranslateToHttpStatus(status.code), status.code, status.text);
  if (!call->method->server_streaming()) ReturnClient(std::move(call->client));
}

std::unique_ptr<Client> ConsoleCalls::TakeClient(bool logs_in) {
  const std::lock_guard lock(mutex_);
  const auto now = std::chrono::steady_clock::now();
  std::erase_if(idle_, [now](const IdleClient& idle) { return now - idle.since > kClientIdleMax; });
  for (auto idle = idle_.end(); idle != idle_.begin();) {
    if ((--idle)->client->can_log_in() != logs_in) continue;
    std::unique_ptr<Client> client = std::move(idle->client);
    idle_.erase(idle);
    return client;
  }
  Context context = context_;
  if (!logs_in) context.flags.user.clear();
  return std::make_unique<Client>(context);
}

// A client whose member has failed is kept too, because it tries the next endpoint by itself.
void ConsoleCalls::ReturnClient(std::unique_ptr<Client> client) {
  const std::lock_guard lock(mutex_);
  if (idle_.size() < kIdleClientsMax) idle_.push_back({std::move(client), std::chrono::steady_clock::now()});
}

}  // namespace keyway::ctl
