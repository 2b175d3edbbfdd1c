// SPDX-License-Identifier: Apache-2.0
#include "password.h"

#include <crypt.h>
#include <openssl/crypto.h>
#include <openssl/rand.h>

#include <algorithm>
#include <charconv>
#include <memory>

namespace keyway::auth_password {
namespace {

// "$2b$10$" and a salt; empty without randomness.
std::string NewSetting(int cost) {
  char random[16];
  char setting[CRYPT_GENSALT_OUTPUT_SIZE];
  if (RAND_bytes(reinterpret_cast<unsigned char*>(random), sizeof random) != 1) return "";
  const char* const made = crypt_gensalt_rn("$2b$", static_cast<unsigned long>(cost), random, sizeof random,
                                            setting, sizeof setting);
  return made == nullptr ? "" : made;
}

// Empty if `setting` is none.
std::string Hash(std::string_view password, const std::string& setting) {
  const auto data = std::make_unique<crypt_data>();
  std::string text(password);
  const char* const made = crypt_r(text.c_str(), setting.c_str(), data.get());
  const std::string hash = made == nullptr || made[0] == '*' ? "" : made;
  OPENSSL_cleanse(text.data(), text.size());
  OPENSSL_cleanse(data.get(), sizeof *data);
  return hash;
}

// Of "$2b$10$...", 0 if it is none.
int CostOf(std::string_view sealed) {
  int cost = 0;
  if (sealed.size() < 7 || sealed[0] != '$' || sealed[1] != '2' || sealed[6] != '$') return 0;
  std::from_chars(sealed.data() + 4, sealed.data() + 6, cost);
  return cost;
}

}  // namespace

std::string SealPassword(std::string_view password, int cost) { return Hash(password, NewSetting(cost)); }

bool IsTooCostly(std::string_view sealed, int cost) { return CostOf(sealed) > std::max(kCostMax, cost); }

bool IsPassword(std::string_view password, std::string_view sealed, int cost) {
  const bool is_seal = CostOf(sealed) > 0 && !IsTooCostly(sealed, cost);
  const std::string hash = Hash(password, is_seal ? std::string(sealed) : NewSetting(cost));
  // crypt_r() ends at a zero byte, so that another password would do.
  const bool is_whole = password.find('\0') == std::string_view::npos;
  return is_whole && !hash.empty() && hash.size() == sealed.size() &&
         CRYPTO_memcmp(hash.data(), sealed.data(), hash.size()) == 0;
}

}  // namespace keyway::auth_password
