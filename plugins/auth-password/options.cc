// SPDX-License-Identifier: Apache-2.0
//
// The schema of the options, and the files that they name.
#include "options.h"

#include "keyway/text_file.hpp"

namespace keyway::auth_password {

const kw_config_field kOptionFields[] = {
    {"tokens", "enum(simple|jwt|none)", "simple",
     "The kind of token that a login returns. A simple token is signed with a key that the cluster "
     "generates. A "
     "JSON Web Token (JWT) is signed with jwt_private_key_file. With none, every password and token is "
     "refused."},
    {"token_ttl", "duration(1s..87600h)", "5m",
     "Lifetime of a token. A simple token expires after this much idle time. A JWT expires this long after "
     "login."},
    {"jwt_method", "enum(RS256|RS384|RS512|PS256|PS384|PS512|ES256|ES384|ES512|HS256|HS384|HS512|EdDSA)",
     "RS256", "The JWT signature algorithm. Tokens that use another algorithm are refused."},
    {"jwt_public_key_file", "string", "",
     "PEM file with the public key or certificate that verifies JWTs. Without a private key, this member "
     "verifies "
     "tokens but cannot issue them."},
    {"jwt_private_key_file", "string", "",
     "Unencrypted PEM file with the private key that signs JWTs. For HS256, HS384 and HS512, the file's "
     "bytes are "
     "the secret. RSA keys under 1024 bits are refused; keys under 2048 bits and short secrets cause a "
     "warning."},
    {"bcrypt_cost", "int(4..31)", "10",
     "The bcrypt cost of new passwords. Each step doubles the time of a login. A stored hash with a cost "
     "above both "
     "18 and this value never matches."},
    {"threads", "int(1..64)", "2",
     "Number of threads that hash passwords. The node derives the default from its CPU and memory limits."},
    {"poll_interval", "duration(100..60000)", "500ms",
     "Interval between checks of the key files. A changed file is loaded once two checks in a row agree."},
};

namespace {

constexpr size_t kKeyBytesMax = 64 << 10;

}  // namespace

Options ReadOptions(const ConfigReader& config) {
  Options options;
  options.has_jwt = config.String("tokens") == "jwt";
  options.accepts_logins = config.String("tokens") != "none";
  options.token_ttl_ns = static_cast<uint64_t>(config.Int("token_ttl", 300'000)) * 1'000'000;
  options.jwt_method = config.String("jwt_method", "RS256");
  options.jwt_public_key_file = config.String("jwt_public_key_file");
  options.jwt_private_key_file = config.String("jwt_private_key_file");
  options.bcrypt_cost = static_cast<int>(config.Int("bcrypt_cost", 10));
  options.threads = static_cast<size_t>(config.Int("threads", 2));
  options.poll_interval_ms = static_cast<uint64_t>(config.Int("poll_interval", 500));
  return options;
}

Fault ReadKeyTexts(const Options& options, KeyTexts* out) {
  const struct {
    const char* option;
    const std::string& path;
    std::string* text;
  } files[] = {{"jwt_public_key_file", options.jwt_public_key_file, &out->public_key},
               {"jwt_private_key_file", options.jwt_private_key_file, &out->private_key}};
  for (const auto& file : files) {
    if (file.path.empty()) continue;
    if (!options.has_jwt) return {file.option, "has no effect without tokens = \"jwt\""};
    // As in etcd, every byte of the file belongs to an HMAC secret.
    const auto read = options.jwt_method.starts_with("HS") ? &ReadNamedFile : &ReadPemFile;
    const std::string why = read(file.path, kKeyBytesMax, file.text);
    if (!why.empty()) return {file.option, "\"" + file.path + "\": " + why};
  }
  const bool has_key = !options.jwt_private_key_file.empty() ||
                       (!options.jwt_public_key_file.empty() && !options.jwt_method.starts_with("HS"));
  if (options.has_jwt && !has_key) {
    return {"tokens", "\"jwt\" needs a key: set jwt_private_key_file"};
  }
  return {};
}

std::shared_ptr<const JwtKeys> MakeKeys(const Options& options, const KeyTexts& texts, Fault* fault) {
  std::string why;
  bool is_public = false;
  std::shared_ptr<const JwtKeys> keys = JwtKeys::Make(options.jwt_method, texts, &why, &is_public);
  if (keys != nullptr) return keys;
  is_public = is_public || options.jwt_private_key_file.empty();
  const std::string& path = is_public ? options.jwt_public_key_file : options.jwt_private_key_file;
  *fault = {is_public ? "jwt_public_key_file" : "jwt_private_key_file", "\"" + path + "\": " + why};
  return nullptr;
}

}  // namespace keyway::auth_password
