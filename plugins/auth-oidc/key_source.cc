// SPDX-License-Identifier: Apache-2.0
#include "key_source.h"

#include <openssl/evp.h>
#include <unistd.h>

#include <cerrno>
#include <cstddef>
#include <stdexcept>
#include <system_error>
#include <utility>

#include "keyway/directory.hpp"
#include "keyway/http/client.hpp"
#include "keyway/http/environment.hpp"
#include "keyway/replace_file.hpp"
#include "keyway/text_file.hpp"

namespace keyway::auth_oidc {
namespace {

constexpr size_t kFileBytesMax = size_t{4} << 20;
constexpr int64_t kDownloadTimeoutMs = 5000;

std::string ReadFile(const std::string& path, std::string* out) {
  const std::string error = ReadTextFile(path, kFileBytesMax, out);
  return error.empty() ? "" : "cannot read " + path + ": " + error;
}

std::string ParseKeys(const std::string& origin, KeySet* keys) {
  const std::string error = jwt::ParseKeySet(keys->text, &keys->keys);
  return error.empty() ? "" : origin + ": " + error;
}

}  // namespace

std::string CheckUrl(const std::string& url) {
  http::Url parsed;
  std::string error = http::ParseUrl(url, &parsed);
  if (!error.empty() || parsed.IsTls() || parsed.IsLoopback()) return error;
  return "the URL must begin with https://, because anyone on the network could replace keys that are sent "
         "in clear text";
}

std::string ReadBearerToken(const Options& options, std::string* out) {
  if (options.bearer_token_file.empty()) return "";
  std::string error = ReadFile(options.bearer_token_file, out);
  *out = http::TrimSpace(*out);
  return error.empty() && out->empty() ? options.bearer_token_file + " is empty" : error;
}

std::string HashText(std::string_view text) {
  std::string digest(32, '\0');
  auto* const out = reinterpret_cast<unsigned char*>(digest.data());
  if (EVP_Digest(text.data(), text.size(), out, nullptr, EVP_sha256(), nullptr) != 1) {
    throw std::runtime_error("OpenSSL cannot compute SHA-256");
  }
  return digest;
}

std::string KeySource::Fetch(KeySet* out) const {
  if (!options_.jwks_file.empty()) {
    const std::string error = ReadFile(options_.jwks_file, &out->text);
    return error.empty() ? ParseKeys(options_.jwks_file, out) : error;
  }
  std::string url = options_.jwks_url;
  std::string error = url.empty() ? Discover(&url) : "";
  if (error.empty()) error = Download(url, &out->text);
  return error.empty() ? ParseKeys(url, out) : error;
}

std::string KeySource::Discover(std::string* jwks_url) const {
  const std::string& url = options_.discovery_url;
  std::string body;
  if (std::string error = Download(url, &body); !error.empty()) return error;
  const jwt::Json document = jwt::Json::parse(body, nullptr, /*allow_exceptions=*/false);
  const std::string* const issuer = jwt::FindString(document, "issuer");
  const std::string* const found = jwt::FindString(document, "jwks_uri");
  if (issuer == nullptr || found == nullptr) return url + ": expected a JSON object with issuer and jwks_uri";
  if (*issuer != options_.issuer) {
    return url + " describes the issuer \"" + http::SanitizeServerText(*issuer) +
           "\"; set the option issuer to that value";
  }
  if (const std::string error = CheckUrl(*found); !error.empty()) return url + ": jwks_uri: " + error;
  http::Url own, named;
  http::ParseUrl(url, &own);
  http::ParseUrl(*found, &named);
  if (own.IsTls() && !named.IsTls()) return url + ": jwks_uri must begin with https://";
  *jwks_url = *found;
  return "";
}

std::string KeySource::Download(const std::string& url, std::string* body) const {
  http::Request request;
  request.url = url;
  request.headers = {"Accept: application/json, application/jwk-set+json"};
  request.tls.ca_file = options_.ca_file;
  request.timeout_ms = kDownloadTimeoutMs;
  request.stop_fd = stop_fd_;
  std::string token;
  if (std::string error = ReadBearerToken(options_, &token); !error.empty()) return error;
  if (!token.empty()) request.headers.push_back(std::string("Authorization: Bearer ").append(token));
  http::Response response = http::Send(request);
  if (response.IsSuccess()) {
    *body = std::move(response.body);
    return "";
  }
  // The body is not quoted, because a server may echo the bearer token.
  std::string error = http::SanitizeServerText(url) + ": ";
  if (!response.error.empty()) return error + response.error;
  error.append("HTTP status ").append(std::to_string(response.status));
  if (response.status == 401 || response.status == 403) error.append("; check bearer_token_file");
  if (response.status / 100 == 3) error.append("; redirects are not followed, so configure the final URL");
  return error;
}

std::string KeySource::BuildCopyPath() const {
  std::string source;
  for (const std::string* part :
       {&options_.issuer, &options_.discovery_url, &options_.jwks_url, &options_.ca_file}) {
    source.append(*part).push_back('\0');
  }
  return options_.dir + "/keys-" + jwt::ToBase64(HashText(source).substr(0, 15)) + ".json";
}

std::string KeySource::LoadCopy(const Logger& log, KeySet* out) const {
  const std::string path = BuildCopyPath();
  if (access(path.c_str(), F_OK) != 0) return "there is no copy";
  // Anyone who can write to the directory could add a key.
  kw_error failure = NoError();
  if (OpenPrivateDirectory(options_.dir, log, &failure) != KW_OK) return failure.text;
  const std::string error = ReadFile(path, &out->text);
  return error.empty() ? ParseKeys(path, out) : error;
}

std::string KeySource::SaveCopy(const Logger& log, const KeySet& keys) const {
  kw_error failure = NoError();
  if (OpenPrivateDirectory(options_.dir, log, &failure) != KW_OK) return failure.text;
  const std::string path = BuildCopyPath();
  if (ReplaceFile(path, keys.text)) return "";
  const std::string reason = std::generic_category().message(errno);
  unlink(path.c_str());  // The previous copy may have keys that the issuer has withdrawn.
  return "cannot write " + path + ": " + reason;
}

}  // namespace keyway::auth_oidc
