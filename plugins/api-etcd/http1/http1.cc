// SPDX-License-Identifier: Apache-2.0
//
// The HTTP/1.1 parser and writer.
#include "http1/http1.h"

#include <algorithm>
#include <cstdio>
#include <utility>

#include "gateway/gateway.h"
#include "text/calendar_time.h"

namespace keyway::api_etcd {
namespace {

bool IsTokenCharacter(char character) {
  if (character >= '0' && character <= '9') return true;
  const char lower = static_cast<char>(character | 0x20);
  if (lower >= 'a' && lower <= 'z') return true;
  return std::string_view("!#$%&'*+-.^_`|~").find(character) != std::string_view::npos;
}
bool IsToken(std::string_view text) {
  for (const char character : text) {
    if (!IsTokenCharacter(character)) return false;
  }
  return !text.empty();
}
bool EqualsIgnoringCase(std::string_view text, std::string_view lower) {
  const auto to_lower = [](char c) { return c >= 'A' && c <= 'Z' ? static_cast<char>(c | 0x20) : c; };
  return std::ranges::equal(text, lower, {}, to_lower);
}
std::string_view Trim(std::string_view text) {
  while (!text.empty() && (text.front() == ' ' || text.front() == '\t')) text.remove_prefix(1);
  while (!text.empty() && (text.back() == ' ' || text.back() == '\t')) text.remove_suffix(1);
  return text;
}

// Returns the value of a cookie, which is empty if there is none.
std::string_view FindCookie(std::string_view cookies, std::string_view name) {
  while (!cookies.empty()) {
    const std::string_view cookie = cookies.substr(0, cookies.find(';'));
    cookies.remove_prefix(std::min(cookie.size() + 1, cookies.size()));
    const size_t equals = cookie.find('=');
    if (equals != std::string_view::npos && Trim(cookie.substr(0, equals)) == name) return Trim(cookie.substr(equals + 1));
  }
  return {};
}

// The host of an absolute URL replaces the Host header: RFC 9112, section 3.2.2.
void SplitAbsoluteUrl(Http1Request* request) {
  for (const std::string_view scheme : {"http://", "https://"}) {
    if (!EqualsIgnoringCase(request->target.substr(0, scheme.size()), scheme)) continue;
    const std::string_view rest = request->target.substr(scheme.size());
    request->host = rest.substr(0, rest.find('/'));
    request->target = request->host.size() == rest.size() ? "/" : rest.substr(request->host.size());
  }
}

bool ParseRequestLine(std::string_view line, Http1Request* out) {
  const size_t first = line.find(' ');
  if (first == std::string_view::npos) return false;
  const size_t second = line.find(' ', first + 1);
  if (second == std::string_view::npos) return false;
  out->method = line.substr(0, first);
  out->target = line.substr(first + 1, second - first - 1);
  const std::string_view version = line.substr(second + 1);
  for (const char character : out->target) {
    if (character <= 0x20 || character == 0x7f) return false;
  }
  SplitAbsoluteUrl(out);
  if (!IsToken(out->method) || !out->target.starts_with('/')) return false;
  if (version == "HTTP/1.0") {
    out->is_http10 = true;
    out->keeps_alive = false;
    return true;
  }
  return version == "HTTP/1.1";
}

bool ParseField(std::string_view line, Http1Request* out) {
  const size_t colon = line.find(':');
  if (colon == std::string_view::npos || !IsToken(line.substr(0, colon))) return false;
  const std::string_view name = line.substr(0, colon);
  const std::string_view value = Trim(line.substr(colon + 1));
  for (const char character : value) {
    if ((static_cast<uint8_t>(character) < 0x20 && character != '\t') || character == 0x7f) return false;
  }
  out->fields.emplace_back(name, value);
  if (EqualsIgnoringCase(name, "host")) {
    if (std::exchange(out->has_host, true)) return false;
    if (out->host.empty()) out->host = value;
  } else if (EqualsIgnoringCase(name, "connection")) {
    if (EqualsIgnoringCase(value, "close")) out->keeps_alive = false;
    if (EqualsIgnoringCase(value, "keep-alive")) out->keeps_alive = true;
  } else if (EqualsIgnoringCase(name, "transfer-encoding")) {
    out->is_encoded = out->is_chunked || out->is_encoded || !EqualsIgnoringCase(value, "chunked");
    out->is_chunked = !out->is_encoded;
  } else if (EqualsIgnoringCase(name, "expect")) {
    out->awaits_continue = EqualsIgnoringCase(value, "100-continue");
  } else if (EqualsIgnoringCase(name, "content-length")) {
    if (out->has_length || value.empty() || value.size() > 18) return false;
    out->has_length = true;
    uint64_t bytes = 0;
    for (const char digit : value) {
      if (digit < '0' || digit > '9') return false;
      bytes = bytes * 10 + static_cast<uint64_t>(digit - '0');
    }
    out->content_bytes = bytes;
  }
  return true;
}

}  // namespace

ssize_t ParseHttp1Head(std::string_view text, Http1Request* out) {
  size_t at = 0;
  bool is_first = true;
  bool has_bare_line_feed = false;
  while (true) {
    const size_t end = text.find('\n', at);
    if (end == std::string_view::npos) return 0;
    std::string_view line = text.substr(at, end - at);
    has_bare_line_feed |= !line.ends_with('\r');
    if (line.ends_with('\r')) line.remove_suffix(1);
    at = end + 1;
    if (is_first) {
      if (!ParseRequestLine(line, out)) return -1;
      is_first = false;
      continue;
    }
    if (line.empty()) {
      if (!out->has_host && !out->is_http10) return -1;
      if (has_bare_line_feed || (out->is_chunked && (out->has_length || out->is_http10))) out->keeps_alive = false;
      return static_cast<ssize_t>(at);
    }
    if (!ParseField(line, out)) return -1;
  }
}

bool Http1::Receive(const uint8_t* bytes, size_t count) {
  has_stray_input_ |= is_closing_;
  if (is_closing_) return false;
  in_.Append(bytes, count);
  return Next();
}

bool Http1::CountDiscarded(size_t bytes) {
  constexpr size_t kStrayBytesMax = 16 << 20;
  discarded_bytes_ += bytes;
  if (has_unread_body_ || is_websocket_) return true;
  return (has_stray_input_ || !in_.empty()) && discarded_bytes_ <= kStrayBytesMax;
}

void Http1::AwaitHead() {
  if (std::exchange(has_begun_head_, true)) return;
  IoThread* const io = connection_->io();
  connection_->SetDeadline(io->now_ns() + io->server().options.receive_timeout_ns);
}

void Http1::Produce() {
  if ((is_answer_open_ || is_websocket_) && query_ != nullptr && HasRoom()) query_->OnRoom();
  if (!unsent_.empty() && HasRoom()) SendBody();
  Next();
}

bool Http1::Next() {
  const auto is_busy = [this] { return query_ != nullptr && query_->is_busy(); };
  while (unsent_.empty() && !is_closing_ && !in_.empty() && !is_busy()) {
    if (!(is_websocket_ ? ReadFrame() : body_.is_over() ? ReadHead() : ReadBody())) break;
  }
  finished_.reset();
  return !is_closing_;
}

bool Http1::ReadHead() {
  if (query_ != nullptr || !HasRoom()) return false;
  Http1Request request;
  const std::string_view text = View(in_.slice());
  const ssize_t head_bytes = ParseHttp1Head(text, &request);
  if (head_bytes == 0 && text.size() <= kHeadBytesMax) {
    AwaitHead();
    return false;
  }
  has_begun_head_ = false;
  is_head_only_ = false;
  if (head_bytes <= 0 || static_cast<size_t>(head_bytes) > kHeadBytesMax) {
    Refuse(head_bytes < 0 ? 400 : 431);
    return false;
  }
  if (request.is_encoded) {
    Refuse(501);
    return false;
  }
  Start(request);
  in_.Consume(static_cast<size_t>(head_bytes));
  return true;
}

// A request to the gateway whose body and answer are frames. As in etcd, a token comes as a protocol of its own
// or as a cookie: browsers cannot send other fields.
void Http1::StartWebSocket(const Http1Request& request) {
  HttpRequest post = request;
  post.method = "POST";
  post.is_websocket = true;
  const std::string_view protocol = request.Field("sec-websocket-protocol");
  const size_t comma = protocol.find(',');
  const bool has_token = comma != std::string_view::npos && protocol.substr(0, comma) == "Bearer";
  std::string_view token = FindCookie(request.Field("cookie"), "token");
  if (has_token) token = Trim(protocol.substr(comma + 1));
  const std::string bearer = "Bearer " + std::string(token);
  if (!token.empty()) post.fields.emplace(has_token ? post.fields.begin() : post.fields.end(), "authorization", bearer);
  keeps_alive_ = false;
  is_http10_ = false;
  query_ = std::make_unique<HttpQuery>(connection_, this);
  connection_->SetDeadline(0);
  query_->Start(post);
  if (query_ == nullptr) return;  // Refused.
  is_websocket_ = true;
  connection_->out().Append(
      "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n");
  if (has_token) connection_->out().Append("Sec-WebSocket-Protocol: Bearer\r\n");
  connection_->out().Append("Sec-WebSocket-Accept: " + WebSocketAccept(request.Field("sec-websocket-key")) +
                            "\r\n\r\n");
  connection_->io()->MarkDirty(connection_);
}

bool Http1::ReadFrame() {
  WebSocketReader::Piece piece;
  const ssize_t used = frames_.Read(&in_, &piece);
  if (used < 0 || (piece.is_there && piece.kind == WebSocketFrame::kClose)) {
    End();
    return false;
  }
  if (piece.is_there && piece.kind == WebSocketFrame::kPing) {
    AppendFrame(WebSocketFrame::kPong, piece.payload, &connection_->out());
    connection_->io()->MarkDirty(connection_);
  } else if (piece.is_there && piece.kind != WebSocketFrame::kPong) {
    query_->OnBody(piece.payload);
  }
  in_.Consume(static_cast<size_t>(used));
  return used != 0;
}

void Http1::Start(const Http1Request& request) {
  const std::string_view path = request.target.substr(0, request.target.find('?'));
  if (EqualsIgnoringCase(request.Field("upgrade"), "websocket") && !RpcOfPath(path).empty()) {
    return StartWebSocket(request);
  }
  const bool has_body = request.content_bytes != 0 || request.is_chunked;
  // Where no body is of use, the answer is given and the connection ends with it.
  keeps_alive_ = request.keeps_alive && !has_body;
  has_unread_body_ = has_body;
  is_head_only_ = request.method == "HEAD";
  is_http10_ = request.is_http10;
  query_ = std::make_unique<HttpQuery>(connection_, this);
  connection_->SetDeadline(0);
  query_->Start(request);
  if (query_ == nullptr || !query_->wants_body()) return;
  keeps_alive_ = request.keeps_alive;
  if (!has_body) return query_->OnBodyEnd();
  body_ = request.is_chunked ? Http1Body::Chunked() : Http1Body::OfLength(request.content_bytes);
  if (request.awaits_continue) connection_->out().Append("HTTP/1.1 100 Continue\r\n\r\n");
  connection_->io()->MarkDirty(connection_);
  body_deadline_ns_ = connection_->io()->now_ns() + connection_->io()->server().options.receive_timeout_ns;
  connection_->SetDeadline(body_deadline_ns_);
}

bool Http1::ReadBody() {
  std::string_view piece;
  const ssize_t used = body_.Read(View(in_.slice()), &piece);
  if (used < 0) Refuse(400);
  if (used <= 0) return false;
  has_unread_body_ = !body_.is_over();
  if (!piece.empty()) query_->OnBody(piece);
  in_.Consume(static_cast<size_t>(used));
  if (query_ == nullptr) return true;  // Answered already.
  if (body_.is_over()) {
    connection_->SetDeadline(0);
    query_->OnBodyEnd();
  } else if (!is_answer_open_) {
    body_deadline_ns_ += static_cast<uint64_t>(used) * (1'000'000'000 / kReceiveBytesPerSecond);
    connection_->SetDeadline(body_deadline_ns_);
  }
  return true;
}

// What is malformed ends the connection.
void Http1::Refuse(int status) {
  keeps_alive_ = false;
  has_stray_input_ = true;
  finished_ = std::move(query_);
  if (std::exchange(is_answer_open_, false)) {
    EndAnswer();
    return;
  }
  HttpResponse refusal;
  refusal.status = status;
  refusal.body = std::string(ReasonPhrase(status)) + "\n";
  Write(std::move(refusal));
}

void Http1::Respond(HttpResponse response) {
  if (is_websocket_) {
    Append(response.is_open ? response.body : response.body + "\n");
    if (!response.is_open) End();
    return;
  }
  is_answer_open_ = response.is_open;
  if (!is_answer_open_) finished_ = std::move(query_);
  // What is still to come of the request is not looked at.
  if (!is_answer_open_ && !body_.is_over()) keeps_alive_ = false;
  Write(std::move(response));
  connection_->io()->MarkDirty(connection_);
}

void Http1::Append(std::string_view bytes) {
  Buffer& out = connection_->out();
  connection_->io()->MarkDirty(connection_);
  if (is_websocket_) {
    const size_t end = bytes.find('\n');
    const WebSocketFrame kind = is_message_open_ ? WebSocketFrame::kContinued : WebSocketFrame::kText;
    is_message_open_ = end == std::string_view::npos;
    return AppendFrame(kind, bytes.substr(0, end), &out, !is_message_open_);
  }
  if (!is_http10_) {
    char head[24];
    std::snprintf(head, sizeof head, "%zx\r\n", bytes.size());
    out.Append(head);
  }
  out.Append(bytes);
  if (!is_http10_) out.Append("\r\n");
}

void Http1::End() {
  is_answer_open_ = false;
  finished_ = std::move(query_);
  if (!body_.is_over()) keeps_alive_ = false;
  if (is_websocket_) {
    if (is_message_open_) Append("\n");
    constexpr std::string_view kNormal = "\x03\xe8";
    AppendFrame(WebSocketFrame::kClose, kNormal, &connection_->out());
  } else if (!is_http10_) {
    connection_->out().Append("0\r\n\r\n");
  }
  EndAnswer();
}

void Http1::Abort() {
  is_answer_open_ = false;
  keeps_alive_ = false;
  finished_ = std::move(query_);
  EndAnswer();
}

void Http1::EndAnswer() {
  if (!keeps_alive_) is_closing_ = true;
  body_ = {};
  idle_since_ns_ = connection_->io()->now_ns();
  connection_->SetDeadline(is_closing_ ? idle_since_ns_ + kHttp1DeadlineNs : 0);
  connection_->io()->MarkDirty(connection_);
}

void Http1::Write(HttpResponse response) {
  const auto now = static_cast<int64_t>(connection_->io()->server().clock.WallNs() / 1'000'000'000);
  const std::string date = FormatCalendarTime("%a, %d %b %Y %H:%M:%S GMT", now);
  std::string head = "HTTP/1.1 " + std::to_string(response.status) + " ";
  head += ReasonPhrase(response.status);
  head += "\r\nContent-Type: ";
  head += response.content_type;
  if (is_answer_open_ && is_http10_) keeps_alive_ = false;  // Its end tells where the answer ends.
  if (!is_answer_open_) {
    head += "\r\nContent-Length: " + std::to_string(response.body.size());
  } else if (!is_http10_) {
    head += "\r\nTransfer-Encoding: chunked";
  }
  head += std::string("\r\nDate: ") + date;
  head += "\r\nX-Content-Type-Options: nosniff";
  for (const auto& [name, value] : response.headers)
    head.append("\r\n").append(name).append(": ").append(value);
  if (response.allows_get_only) head += "\r\nAllow: GET";
  if (!response.challenge.empty()) head += "\r\nWWW-Authenticate: " + response.challenge;
  if (response.is_packed) head += "\r\nContent-Encoding: gzip";
  if (!response.allowed_origin.empty()) {
    head += "\r\nAccess-Control-Allow-Methods: " + std::string(kCorsMethods);
    head += "\r\nAccess-Control-Allow-Origin: " + response.allowed_origin;
    head += "\r\nAccess-Control-Allow-Headers: " + std::string(kCorsHeaders);
  }
  if (!keeps_alive_) head += "\r\nConnection: close";
  head += "\r\n\r\n";
  connection_->out().Append(head);
  if (is_answer_open_) {
    connection_->SetDeadline(0);
    return Append(response.body);
  }
  if (!is_head_only_) unsent_ = std::move(response.body);
  SendBody();
}

// A long one goes in pieces, so that others are served meanwhile.
void Http1::SendBody() {
  const std::string_view piece = std::string_view(unsent_).substr(unsent_at_, kOutputBytesSoft);
  connection_->out().Append(piece);
  unsent_at_ += piece.size();
  if (unsent_at_ != unsent_.size()) {
    connection_->SetDeadline(0);
    return connection_->io()->MarkDirty(connection_);
  }
  std::string().swap(unsent_);
  unsent_at_ = 0;
  EndAnswer();
}

}  // namespace keyway::api_etcd
