// SPDX-License-Identifier: Apache-2.0
//
// RESP, the Redis protocol: a command is an array of strings, "*2\r\n$3\r\nGET\r\n$1\r\nk\r\n"; an answer begins with the
// sign of its type. https://redis.io/docs/latest/develop/reference/protocol-spec/
#pragma once

#include <charconv>
#include <vector>

#include "keyway/client_threads.hpp"

namespace api_redis {

using Arguments = std::vector<std::string_view>;

template <typename Number>
bool ParseNumber(std::string_view text, Number* out) {
  const auto parsed = std::from_chars(text.data(), text.data() + text.size(), *out);
  return parsed.ec == std::errc() && parsed.ptr == text.data() + text.size();
}

// "$12\r\n" at `*at`, which goes on behind it: the type and a number.
enum class Parsed { kWhole, kNeedsMore, kMalformed };
inline Parsed ParseHead(std::string_view input, char type, size_t* at, size_t* number) {
  constexpr size_t kHeadBytesMax = 32;
  const size_t end = input.find("\r\n", *at);
  if (end == std::string::npos) {
    return input.size() - *at > kHeadBytesMax ? Parsed::kMalformed : Parsed::kNeedsMore;
  }
  const std::string_view head = input.substr(*at, end - *at);
  *at = end + 2;
  const bool is_sound = !head.empty() && head[0] == type && ParseNumber(head.substr(1), number);
  return is_sound ? Parsed::kWhole : Parsed::kMalformed;
}
// The command that `input` begins with, of *bytes.
inline Parsed ParseCommand(std::string_view input, size_t bytes_max, Arguments* out, size_t* bytes) {
  size_t at = 0, count = 0, length = 0;
  out->clear();
  Parsed parsed = ParseHead(input, '*', &at, &count);
  while (parsed == Parsed::kWhole && out->size() < count) {
    parsed = ParseHead(input, '$', &at, &length);
    if (parsed != Parsed::kWhole) break;
    if (length > bytes_max || at + length > bytes_max) return Parsed::kMalformed;
    if (at + length + 2 > input.size()) return Parsed::kNeedsMore;
    out->push_back(input.substr(at, length));
    at += length + 2;
  }
  *bytes = at;
  return parsed;
}

// Writes answers.
class Writer {
 public:
  explicit Writer(std::string* out) : out_(*out) {}
  int version = 2;  // Of the protocol. With 3 there are more types.

  void Line(char type, std::string_view text) { out_.append(1, type).append(text).append("\r\n"); }
  void Ok() { Line('+', "OK"); }
  void Error(std::string_view text) { Line('-', std::string("ERR ").append(text)); }
  void Number(int64_t number) { Line(':', std::to_string(number)); }
  void Text(std::string_view bytes) {
    Line('$', std::to_string(bytes.size()));
    out_.append(bytes).append("\r\n");
  }
  void Texts(std::initializer_list<std::string_view> all) {
    for (const std::string_view one : all) Text(one);
  }
  void Null() { version == 3 ? Line('_', "") : Line('$', "-1"); }
  void Array(size_t count) { Line('*', std::to_string(count)); }
  void Map(size_t count) { version == 3 ? Line('%', std::to_string(count)) : Array(2 * count); }
  void Push(size_t count) { Line(version == 3 ? '>' : '*', std::to_string(count)); }

 private:
  std::string& out_;
};

}  // namespace api_redis
