// SPDX-License-Identifier: Apache-2.0
#include "host/auth/login_session.h"

#include <algorithm>
#include <cstddef>

#include "kernel/base/coding.h"
#include "kernel/base/sha256.h"
#include "keyway/base64.hpp"

namespace keyway {
namespace {

std::string SignSession(std::string_view text, std::string_view source, std::string_view token_key) {
  std::string message;
  PutBytes(&message, source);
  return HmacSha256Hex(token_key, message.append(text));
}

bool EqualsInConstantTime(std::string_view a, std::string_view b) {
  if (a.size() != b.size()) return false;
  unsigned difference = 0;
  for (size_t i = 0; i < a.size(); ++i) difference |= static_cast<unsigned char>(a[i] ^ b[i]);
  return difference == 0;
}

void PutGroup(std::string_view previous, std::string_view group, std::string* out) {
  const auto prefix = static_cast<size_t>(std::ranges::mismatch(previous, group).in1 - previous.begin());
  group.remove_prefix(prefix);
  const auto last_shared = std::mismatch(group.rbegin(), group.rend(), previous.rbegin(), previous.rend());
  const auto suffix = static_cast<size_t>(last_shared.first - group.rbegin());
  group.remove_suffix(suffix);
  PutVarint(out, prefix);
  PutVarint(out, suffix);
  PutBytes(out, group);
}

std::optional<LoginSession> ReadSessionBody(std::string_view body) {
  Reader reader(body);
  LoginSession session;
  session.issued_ms = reader.Varint();
  session.expires_ms = reader.Varint();
  session.has_all_groups = reader.Byte() != 0;
  session.name = reader.Bytes();
  std::string previous;
  while (reader.ok() && !reader.empty()) {
    const uint64_t prefix = reader.Varint();
    const uint64_t suffix = reader.Varint();
    if (prefix > previous.size() || suffix > previous.size()) return std::nullopt;
    previous = previous.substr(0, prefix).append(reader.Bytes()).append(previous, previous.size() - suffix);
    session.groups.push_back(previous);
  }
  if (!reader.ok()) return std::nullopt;
  return session;
}

}  // namespace

std::string HmacSha256Hex(std::string_view key, std::string_view message) {
  constexpr size_t kBlockBytes = 64;
  std::string inner = key.size() > kBlockBytes ? Sha256(key).Bytes() : std::string(key);
  inner.resize(kBlockBytes, '\0');
  std::string outer = inner;
  for (char& byte : inner) byte = static_cast<char>(byte ^ 0x36);
  for (char& byte : outer) byte = static_cast<char>(byte ^ 0x5c);
  return Sha256(outer + Sha256(inner.append(message)).Bytes()).Hex();
}

std::string EncodeLoginSession(LoginSession session, std::string_view source, std::string_view token_key) {
  std::string body;
  PutVarint(&body, session.issued_ms);
  PutVarint(&body, session.expires_ms);
  body.push_back(session.has_all_groups ? '\1' : '\0');
  PutBytes(&body, session.name);
  std::vector<std::string>& groups = session.groups;
  std::ranges::sort(groups);
  groups.erase(std::unique(groups.begin(), groups.end()), groups.end());
  std::string_view previous;
  for (const std::string& group : groups) {
    PutGroup(previous, group, &body);
    previous = group;
  }
  std::string token = std::string(kLoginSessionPrefix).append(EncodeBase64Url(body));
  const std::string signature = SignSession(token, source, token_key);
  return token.append(".").append(signature);
}

std::optional<LoginSession> DecodeLoginSession(std::string_view token, std::string_view source,
                                               std::string_view token_key) {
  const size_t dot = token.rfind('.');
  if (token_key.empty() || !token.starts_with(kLoginSessionPrefix) || dot < kLoginSessionPrefix.size()) {
    return std::nullopt;
  }
  const std::string_view text = token.substr(0, dot);
  if (!EqualsInConstantTime(token.substr(dot + 1), SignSession(text, source, token_key))) return std::nullopt;
  const std::optional<std::string> body =
      DecodeUnpaddedBase64(text.substr(kLoginSessionPrefix.size()), kBase64Url);
  return body ? ReadSessionBody(*body) : std::nullopt;
}

}  // namespace keyway
