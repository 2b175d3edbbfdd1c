// SPDX-License-Identifier: Apache-2.0
#include "console_http.h"

#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cctype>
#include <cerrno>
#include <charconv>
#include <cstdio>

#include "console/site.h"
#include "json.h"
#include "keyway/abi.h"

namespace keyway::ctl {
namespace {

constexpr size_t kBrowserHeadBytesMax = 32 << 10;
constexpr size_t kBrowserBodyBytesMax = 16 << 20;
constexpr std::chrono::seconds kBrowserReadTimeout{10};
constexpr timeval kBrowserWriteTimeout = {60, 0};

}  // namespace

std::string FormatErrorJson(int code, const std::string& message) {
  return Json{{"code", code}, {"message", message}}.dump(-1, ' ', false, Json::error_handler_t::replace);
}

BrowserConnection::BrowserConnection(int descriptor)
    : descriptor_(descriptor), read_deadline_(std::chrono::steady_clock::now() + kBrowserReadTimeout) {
  ::setsockopt(descriptor_, SOL_SOCKET, SO_SNDTIMEO, &kBrowserWriteTimeout, sizeof kBrowserWriteTimeout);
}

// Closing a socket with unread input resets the connection, which can discard the response.
BrowserConnection::~BrowserConnection() {
  ::shutdown(descriptor_, SHUT_WR);
  read_deadline_ = std::chrono::steady_clock::now() + std::chrono::seconds(1);
  while (ReadMore()) input_.clear();
  ::close(descriptor_);
}

bool BrowserConnection::ReadMore() {
  const auto left =
      std::chrono::ceil<std::chrono::milliseconds>(read_deadline_ - std::chrono::steady_clock::now());
  pollfd readable = {descriptor_, POLLIN, 0};
  if (left.count() <= 0 || ::poll(&readable, 1, static_cast<int>(left.count())) <= 0) return false;
  char bytes[16 << 10];
  const ssize_t count = ::recv(descriptor_, bytes, sizeof bytes, 0);
  if (count > 0) input_.append(bytes, static_cast<size_t>(count));
  return count > 0;
}

bool BrowserConnection::ReadHead() {
  size_t end = 0;
  while ((end = input_.find("\r\n\r\n")) == std::string::npos && input_.size() <= kBrowserHeadBytesMax) {
    if (!ReadMore()) return false;
  }
  if (end > kBrowserHeadBytesMax || !ParseHead(std::string_view(input_).substr(0, end + 2))) {
    RespondError(400, KW_INVALID_ARGUMENT, "the request's head is malformed or too large");
    return false;
  }
  input_.erase(0, end + 4);
  return true;
}

bool BrowserConnection::ParseHead(std::string_view head) {
  const auto take_line = [&head] {
    const std::string_view line = head.substr(0, head.find("\r\n"));
    head.remove_prefix(line.size() + 2);
    return line;
  };
  const std::string_view first = take_line();
  const size_t space = first.find(' ');
  if (!first.ends_with(" HTTP/1.1") || space == first.rfind(' ')) return false;
  method_ = first.substr(0, space);
  const std::string_view target = first.substr(space + 1);
  path_ = target.substr(0, target.find_first_of("? "));
  while (!head.empty()) {
    const std::string_view line = take_line();
    const size_t colon = line.find(':');
    const bool has_control =
        std::ranges::any_of(line, [](unsigned char byte) { return byte < 0x20 && byte != '\t'; });
    if (colon == std::string_view::npos || has_control) return false;
    std::string name(line.substr(0, colon));
    for (char& letter : name) letter = static_cast<char>(std::tolower(static_cast<unsigned char>(letter)));
    std::string_view value = line.substr(colon + 1);
    value.remove_prefix(std::min(value.find_first_not_of(" \t"), value.size()));
    if (!headers_.emplace(name, value.substr(0, value.find_last_not_of(" \t") + 1)).second) return false;
  }
  return true;
}

std::string BrowserConnection::FindHeader(const std::string& name) const {
  const auto found = headers_.find(name);
  return found == headers_.end() ? "" : found->second;
}

bool BrowserConnection::ReadBody(std::string* body) {
  const std::string text = headers_.contains("content-length") ? FindHeader("content-length") : "0";
  size_t length = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), length);
  if (error != std::errc() || end != text.data() + text.size() || headers_.contains("transfer-encoding")) {
    RespondError(400, KW_INVALID_ARGUMENT, "the request's body needs a valid Content-Length");
    return false;
  }
  if (length > kBrowserBodyBytesMax) {
    RespondError(413, KW_RESOURCE_EXHAUSTED, "the request's body is larger than 16 MiB");
    return false;
  }
  while (input_.size() < length) {
    if (ReadMore()) continue;
    RespondError(408, KW_DEADLINE_EXCEEDED, "the request's body did not arrive in time");
    return false;
  }
  *body = input_.substr(0, length);
  return true;
}

bool BrowserConnection::Write(std::string_view bytes) const {
  while (!bytes.empty()) {
    const ssize_t count = ::send(descriptor_, bytes.data(), bytes.size(), MSG_NOSIGNAL);
    if (count < 0 && errno != EINTR) return false;
    if (count > 0) bytes.remove_prefix(static_cast<size_t>(count));
  }
  return true;
}

void BrowserConnection::WriteHead(int status, std::string_view type, std::string_view more_headers) const {
  std::string head = "HTTP/1.1 ";
  head.append(std::to_string(status)).append(" \r\ncontent-type: ").append(type);
  head.append("\r\nx-content-type-options: nosniff\r\nconnection: close\r\n");
  for (const console::Header& header : console::kHeaders) {
    head.append(header.name).append(": ").append(header.value).append("\r\n");
  }
  Write(head.append(more_headers).append("\r\n"));
}

void BrowserConnection::Respond(int status, std::string_view type, std::string_view body,
                                std::string_view more_headers) {
  WriteHead(status, type,
            std::string(more_headers) + "content-length: " + std::to_string(body.size()) + "\r\n");
  if (method_ != "HEAD") Write(body);
}

void BrowserConnection::RespondError(int status, int code, const std::string& message) {
  Respond(status, "application/json", FormatErrorJson(code, message));
}

void BrowserConnection::BeginStream(std::string_view type, std::string_view more_headers) {
  WriteHead(200, type, std::string(more_headers) + "transfer-encoding: chunked\r\n");
}

bool BrowserConnection::AppendToStream(std::string_view bytes) {
  if (bytes.empty()) return true;  // An empty chunk would end the response.
  char size[24];
  std::snprintf(size, sizeof size, "%zx\r\n", bytes.size());
  return Write(std::string(size).append(bytes).append("\r\n"));
}

}  // namespace keyway::ctl
