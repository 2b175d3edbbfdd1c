// SPDX-License-Identifier: Apache-2.0
//
// AWS Signature Version 4. libcurl can sign too, but the versions of RHEL 9 and Ubuntu 22.04 do it incorrectly for S3.
#pragma once

#include <algorithm>
#include <array>
#include <ctime>
#include <map>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "keyway/http/sha256.hpp"
#include "keyway/http/url.hpp"

namespace keyway::http {

// A request with an empty `service` is not signed. Pass a session token as the header x-amz-security-token.
struct AwsSignature {
  std::string service, region, access_key, secret_key;
};

namespace detail {

// The parts of a request that its signature covers.
struct SignedMessage {
  std::string_view method;
  std::string_view url;  // It has passed ParseUrl().
  std::vector<std::string> headers;
  std::string_view body;
};

// Maps each lowercase name to its values, without redundant spaces. In libcurl's syntax, "Name;" is an empty header and
// "Name:" suppresses one.
inline std::map<std::string, std::string> CanonicalizeHeaders(const std::vector<std::string>& headers) {
  std::map<std::string, std::string> canonical;
  for (const std::string& header : headers) {
    const size_t end = header.find_first_of(":;");
    if (end == std::string::npos) continue;
    std::string name = header.substr(0, end), value;
    for (char& c : name) c = c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c;
    for (const char c : std::string_view(header).substr(end + 1)) {
      const bool is_space = c == ' ' || c == '\t';
      if (!is_space || (!value.empty() && value.back() != ' ')) value += is_space ? ' ' : c;
    }
    if (value.ends_with(' ')) value.pop_back();
    if (value.empty() != (header[end] == ';')) continue;
    const auto [entry, is_new] = canonical.emplace(name, value);
    if (!is_new) entry->second.append(",").append(value);
  }
  return canonical;
}

inline std::string CanonicalizeQuery(std::string query) {
  std::replace(query.begin(), query.end(), '+', ' ');
  std::vector<std::pair<std::string, std::string>> parameters;
  for (std::string_view rest = query; !rest.empty();) {
    const std::string_view parameter = rest.substr(0, rest.find('&'));
    rest.remove_prefix(std::min(parameter.size() + 1, rest.size()));
    if (parameter.empty()) continue;
    const std::string_view name = parameter.substr(0, parameter.find('='));
    const std::string_view value = parameter.substr(std::min(name.size() + 1, parameter.size()));
    parameters.emplace_back(PercentEncode(PercentDecode(name)), PercentEncode(PercentDecode(value)));
  }
  std::sort(parameters.begin(), parameters.end());
  std::string canonical;
  for (const auto& [name, value] : parameters) {
    canonical.append(canonical.empty() ? "" : "&").append(name).append("=").append(value);
  }
  return canonical;
}

// Returns the lines of the canonical request that have the URL's path and query.
inline std::string CanonicalizeTarget(std::string_view url, bool is_s3) {
  url.remove_prefix(std::min(url.find_first_of("/?", url.find("://") + 3), url.size()));
  const std::string_view path = url.substr(0, url.find('?'));
  url.remove_prefix(std::min(path.size() + 1, url.size()));
  // Only S3 encodes the path once. The other services encode the encoded path again.
  const std::string encoded = PercentEncode(is_s3 ? PercentDecode(path) : std::string(path), "/");
  return (encoded.empty() ? "/" : encoded) + "\n" + CanonicalizeQuery(std::string(url));
}

inline std::string FormatAmzDate(std::time_t time) {
  std::tm utc = {};
  std::array<char, 32> text = {};
  return {text.data(), std::strftime(text.data(), text.size(), "%Y%m%dT%H%M%SZ", ::gmtime_r(&time, &utc))};
}

// Returns the message's headers with Authorization, which covers all of them. Host, X-Amz-Date and, for S3,
// x-amz-content-sha256 are added if they are missing. `url` is the parsed `message.url`.
inline std::vector<std::string> SignMessage(SignedMessage message, const Url& url, const AwsSignature& keys,
                                            std::time_t now) {
  std::map<std::string, std::string> covered = CanonicalizeHeaders(message.headers);
  if (covered.contains("authorization")) return std::move(message.headers);
  const auto add_header = [&](const std::string& name, const std::string& value) {
    if (covered.emplace(name, value).second) message.headers.push_back(name + ": " + value);
  };
  const bool is_s3 = keys.service == "s3";
  const bool has_default_port = url.port.empty() || url.port == (url.IsTls() ? "443" : "80");
  add_header("host", has_default_port ? url.host : url.host + ":" + url.port);
  add_header("x-amz-date", FormatAmzDate(now));
  const auto given_hash = covered.find("x-amz-content-sha256");
  const std::string body_hash =
      given_hash != covered.end() ? given_hash->second : FormatHex(ComputeSha256(message.body));
  if (is_s3) add_header("x-amz-content-sha256", body_hash);

  std::string request = std::string(message.method) + "\n" + CanonicalizeTarget(message.url, is_s3) + "\n";
  std::string names;
  for (const auto& [name, value] : covered) {
    request.append(name).append(":").append(value).append("\n");
    names.append(names.empty() ? "" : ";").append(name);
  }
  request += "\n" + names + "\n" + body_hash;

  const std::string& time = covered["x-amz-date"];
  std::string key = "AWS4" + keys.secret_key, scope;
  for (const std::string& part :
       {time.substr(0, 8), keys.region, keys.service, std::string("aws4_request")}) {
    key = ComputeHmacSha256(key, part);
    scope.append(scope.empty() ? "" : "/").append(part);
  }
  const std::string text =
      "AWS4-HMAC-SHA256\n" + time + "\n" + scope + "\n" + FormatHex(ComputeSha256(request));
  message.headers.push_back("Authorization: AWS4-HMAC-SHA256 Credential=" + keys.access_key + "/" + scope +
                            ", SignedHeaders=" + names +
                            ", Signature=" + FormatHex(ComputeHmacSha256(key, text)));
  return std::move(message.headers);
}

}  // namespace detail
}  // namespace keyway::http
