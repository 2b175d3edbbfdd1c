// SPDX-License-Identifier: Apache-2.0
#include "client/http_get.h"

#include "client/socket.h"

namespace keyway::ctl {
namespace {

constexpr size_t kAnswerBytesMax = 16 << 20;

// `action` is the method and the path. `rest` has any further headers, the empty line and the request's body.
int FetchHttpPage(const Context& context, const std::string& endpoint, const std::string& action,
                  const std::string& rest, std::string* body, std::string* error, std::string* maybe_date) {
  const std::string place = "endpoint " + endpoint + ": ";
  const auto now = std::chrono::steady_clock::now();
  const std::unique_ptr<Socket> socket =
      Socket::Open(endpoint, context.flags, "http/1.1", now + context.dial_timeout, error);
  if (socket == nullptr) {
    *error = place + *error;
    return kBadConnection;
  }
  std::string request =
      action + " HTTP/1.1\r\nHost: " + socket->host() + "\r\nConnection: close\r\n" + rest;
  std::string answer;
  const Deadline deadline = now + context.command_timeout;
  Socket::Moved moved = Socket::Moved::kSome;
  while (moved == Socket::Moved::kSome && answer.size() < kAnswerBytesMax) {
    moved = socket->Move(&request, &answer, deadline);
  }
  if (moved != Socket::Moved::kEnded || answer.empty()) {
    *error = place + (moved == Socket::Moved::kEnded
                          ? socket->why()
                          : action + " timed out, or its response was too large");
    return kBadConnection;
  }
  const size_t head_end = answer.find("\r\n\r\n");
  const std::string status = answer.substr(0, answer.find("\r\n"));
  if (status.rfind("HTTP/1.1 200", 0) != 0 || head_end == std::string::npos) {
    *error = place + action + " returned \"" + status.substr(0, 100) + "\"";
    return kError;
  }
  const size_t date = answer.find("\r\nDate: ");
  if (maybe_date != nullptr && date < head_end) {
    *maybe_date = answer.substr(date + 8, answer.find("\r\n", date + 8) - date - 8);
  }
  *body = answer.substr(head_end + 4);
  return kOk;
}

}  // namespace

int HttpGet(const Context& context, const std::string& endpoint, const std::string& path, std::string* body,
            std::string* error, std::string* maybe_date) {
  return FetchHttpPage(context, endpoint, "GET " + path, "\r\n", body, error, maybe_date);
}

int HttpPost(const Context& context, const std::string& endpoint, const std::string& path, std::string* body,
             std::string* error) {
  return FetchHttpPage(context, endpoint, "POST " + path,
                       "Content-Type: application/json\r\nContent-Length: 2\r\n\r\n{}", body, error, nullptr);
}

}  // namespace keyway::ctl
