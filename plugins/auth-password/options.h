// SPDX-License-Identifier: Apache-2.0
//
// The options of the plugin, as its schema names them.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "jwt_keys.h"
#include "keyway/plugin.hpp"

namespace keyway::auth_password {

struct Options {
  bool has_jwt = false;
  bool accepts_logins = true;  // If false, every password and token is refused.
  uint64_t token_ttl_ns = 0;
  std::string jwt_method;
  std::string jwt_public_key_file, jwt_private_key_file;  // Empty: not given.
  int bcrypt_cost = 0;
  size_t threads = 0;
  uint64_t poll_interval_ms = 0;
};

extern const kw_config_field kOptionFields[8];

Options ReadOptions(const ConfigReader& config);

// Of an option, and what is wrong with its value; an empty text: nothing.
struct Fault {
  const char* option = "";
  std::string text;
};
Fault ReadKeyTexts(const Options& options, KeyTexts* out);
std::shared_ptr<const JwtKeys> MakeKeys(const Options& options, const KeyTexts& texts, Fault* fault);

}  // namespace keyway::auth_password
