// SPDX-License-Identifier: Apache-2.0
//
// Authenticated encryption of records, and the wrapping of data keys. A user links OpenSSL's libcrypto.
//
//   sealed record   salt (12 bytes) | counter (u32, little-endian) | ciphertext | tag (16 bytes)
//   wrapped key     ID of the master key (8 bytes) | the data key as a record that is sealed with the master key
//
// The cipher is AES-256-GCM. Its key is HMAC-SHA-256(key, "keyway record key" | salt), and its nonce is the counter followed
// by eight zeros. A Sealer draws a random salt before its first record, and again before the counter overflows or 64 GiB
// have been sealed. No nonce state is stored, so a crash, a restore or a copied directory cannot repeat a nonce.
//
// A failure inside OpenSSL throws std::runtime_error.
#pragma once

#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/rand.h>

#include <array>
#include <climits>
#include <cstdint>
#include <cstring>
#include <map>
#include <memory>
#include <stdexcept>
#include <string>
#include <string_view>

#include "keyway/keys.h"
#include "keyway/slice.hpp"

namespace keyway::cipher {

using Key = std::array<uint8_t, KW_KEY_BYTES>;
using Salt = std::array<uint8_t, 12>;

inline constexpr size_t kHeadBytes = sizeof(Salt) + sizeof(uint32_t);
inline constexpr size_t kTagBytes = 16;
inline constexpr size_t kOverheadBytes = kHeadBytes + kTagBytes;
inline constexpr size_t kKeyIdBytes = 8;
inline constexpr size_t kWrappedKeyBytes = kKeyIdBytes + sizeof(Key) + kOverheadBytes;

inline void RequireOpenSsl(bool is_ok) {
  if (!is_ok) throw std::runtime_error("OpenSSL cannot provide AES-256-GCM, HMAC-SHA-256 or random bytes");
}

inline Key DeriveKey(const Key& key, std::string_view label) {
  Key derived;
  RequireOpenSsl(HMAC(EVP_sha256(), key.data(), static_cast<int>(key.size()), Slice(label).ptr, label.size(),
                      derived.data(), nullptr) != nullptr);
  return derived;
}

inline Key MakeRandomKey() {
  Key key;
  RequireOpenSsl(RAND_priv_bytes(key.data(), static_cast<int>(key.size())) == 1);
  return key;
}

// AES-256-GCM under the key of one salt. The context is kept, because OpenSSL 3 needs microseconds to set one up.
class SaltedCipher {
 public:
  SaltedCipher(const Key& key, const Salt& salt, bool encrypts) {
    Key derived = DeriveKey(key, std::string("keyway record key").append(salt.begin(), salt.end()));
    const bool is_ok =
        context_ != nullptr && EVP_CipherInit_ex(context_.get(), EVP_aes_256_gcm(), nullptr, derived.data(),
                                                 nullptr, encrypts ? 1 : 0) == 1;
    OPENSSL_cleanse(derived.data(), derived.size());
    RequireOpenSsl(is_ok);
  }

  // Encrypts or decrypts `input`. `counter` has four bytes. The caller then finishes the record through the result.
  EVP_CIPHER_CTX* Transform(const uint8_t* counter, std::string_view position, kw_slice input, uint8_t* out) {
    uint8_t nonce[12] = {};
    std::memcpy(nonce, counter, sizeof(uint32_t));
    EVP_CIPHER_CTX* const context = context_.get();
    int count = 0;
    RequireOpenSsl(input.len <= INT_MAX &&
                   EVP_CipherInit_ex(context, nullptr, nullptr, nullptr, nonce, -1) == 1 &&
                   EVP_CipherUpdate(context, nullptr, &count, Slice(position).ptr,
                                    static_cast<int>(position.size())) == 1 &&
                   (input.len == 0 ||
                    EVP_CipherUpdate(context, out, &count, input.ptr, static_cast<int>(input.len)) == 1));
    return context;
  }

 private:
  std::unique_ptr<EVP_CIPHER_CTX, void (*)(EVP_CIPHER_CTX*)> context_{EVP_CIPHER_CTX_new(),
                                                                      EVP_CIPHER_CTX_free};
};

// Encrypts records. One thread uses it at a time.
class Sealer {
 public:
  static constexpr uint64_t kSaltBytesMax = uint64_t{64} << 30;

  // `records_per_salt` is lower only in tests.
  explicit Sealer(const Key& key, uint32_t records_per_salt = UINT32_MAX)
      : key_(key), records_per_salt_(records_per_salt) {}

  // Writes plain.len + kOverheadBytes to `out`. The record opens only with the same `position`, which is not stored.
  void Seal(std::string_view position, kw_slice plain, uint8_t* out) {
    if (cipher_ == nullptr || counter_ == records_per_salt_ || sealed_bytes_ >= kSaltBytesMax) DrawSalt();
    std::memcpy(out, salt_.data(), salt_.size());
    for (size_t i = 0; i < sizeof counter_; ++i)
      out[sizeof(Salt) + i] = static_cast<uint8_t>(counter_ >> (8 * i));
    ++counter_;
    sealed_bytes_ += plain.len;
    EVP_CIPHER_CTX* const context = cipher_->Transform(out + sizeof(Salt), position, plain, out + kHeadBytes);
    uint8_t* const tag = out + kHeadBytes + plain.len;
    int count = 0;
    RequireOpenSsl(EVP_CipherFinal_ex(context, tag, &count) == 1 &&
                   EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_GET_TAG, kTagBytes, tag) == 1);
  }
  std::string Seal(std::string_view position, std::string_view plain) {
    std::string sealed(plain.size() + kOverheadBytes, '\0');
    Seal(position, Slice(plain), reinterpret_cast<uint8_t*>(sealed.data()));
    return sealed;
  }

 private:
  void DrawSalt() {
    cipher_.reset();
    RequireOpenSsl(RAND_bytes(salt_.data(), static_cast<int>(salt_.size())) == 1);
    cipher_ = std::make_unique<SaltedCipher>(key_, salt_, /*encrypts=*/true);
    counter_ = 0;
    sealed_bytes_ = 0;
  }

  const Key key_;
  const uint32_t records_per_salt_;
  Salt salt_ = {};
  std::unique_ptr<SaltedCipher> cipher_;
  uint32_t counter_ = 0;
  uint64_t sealed_bytes_ = 0;
};

// Returns the size of the plain text in a sealed record, or 0 if the record is too short.
inline size_t PlainBytes(kw_slice sealed) {
  return sealed.len < kOverheadBytes ? 0 : sealed.len - kOverheadBytes;
}

// Decrypts records. One thread uses it at a time.
class Opener {
 public:
  explicit Opener(const Key& key) : key_(key) {}

  // Writes PlainBytes(sealed) to `out`. Returns false if the record was changed, or has another key or position.
  [[nodiscard]] bool Open(std::string_view position, kw_slice sealed, uint8_t* out) {
    if (sealed.len < kOverheadBytes || sealed.len > INT_MAX) return false;
    Salt salt;
    std::memcpy(salt.data(), sealed.ptr, salt.size());
    if (ciphers_.size() == kCiphersMax && !ciphers_.contains(salt)) ciphers_.erase(ciphers_.begin());
    SaltedCipher& cipher = ciphers_.try_emplace(salt, key_, salt, /*encrypts=*/false).first->second;
    const kw_slice text = {sealed.ptr + kHeadBytes, PlainBytes(sealed)};
    EVP_CIPHER_CTX* const context = cipher.Transform(sealed.ptr + sizeof(Salt), position, text, out);
    uint8_t tag[kTagBytes];
    std::memcpy(tag, text.ptr + text.len, sizeof tag);
    RequireOpenSsl(EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_SET_TAG, kTagBytes, tag) == 1);
    int count = 0;
    return EVP_CipherFinal_ex(context, tag, &count) == 1;
  }

 private:
  static constexpr size_t kCiphersMax = 256;

  const Key key_;
  std::map<Salt, SaltedCipher> ciphers_;
};

// ---- master keys

inline Key MasterKeyAt(const kw_keys& keys, size_t index) {
  Key key;
  std::memcpy(key.data(), keys.keys[index].ptr, key.size());
  return key;
}

// Returns kKeyIdBytes that identify a master key without revealing it.
inline std::string KeyIdOf(const Key& master) {
  const Key digest = DeriveKey(master, "keyway key id");
  return {digest.begin(), digest.begin() + kKeyIdBytes};
}

inline std::string ToHex(std::string_view bytes) {
  std::string text;
  for (const char byte : bytes) {
    text += "0123456789abcdef"[static_cast<uint8_t>(byte) >> 4];
    text += "0123456789abcdef"[byte & 15];
  }
  return text;
}

// Returns the ID of the master key of a wrapped key, in hexadecimal.
inline std::string ShowKeyId(std::string_view wrapped) { return ToHex(wrapped.substr(0, kKeyIdBytes)); }

// Returns the ID of the current master key, in hexadecimal.
inline std::string CurrentKeyId(const kw_keys& keys) { return ToHex(KeyIdOf(MasterKeyAt(keys, 0))); }

// Wraps a data key with the current master key. It unwraps only for the same `purpose`.
inline std::string WrapKey(const kw_keys& keys, std::string_view purpose, const Key& data_key) {
  const Key master = MasterKeyAt(keys, 0);
  return KeyIdOf(master) + Sealer(master).Seal(purpose, View({data_key.data(), data_key.size()}));
}

enum class Unwrapped { kOk, kUnknownMasterKey, kNotAuthentic };

inline Unwrapped UnwrapKey(const kw_keys& keys, std::string_view purpose, std::string_view wrapped,
                           Key* out) {
  if (wrapped.size() != kWrappedKeyBytes) return Unwrapped::kNotAuthentic;
  for (size_t i = 0; i < keys.key_count; ++i) {
    const Key master = MasterKeyAt(keys, i);
    if (!wrapped.starts_with(KeyIdOf(master))) continue;
    const bool is_ok = Opener(master).Open(purpose, Slice(wrapped.substr(kKeyIdBytes)), out->data());
    return is_ok ? Unwrapped::kOk : Unwrapped::kNotAuthentic;
  }
  return Unwrapped::kUnknownMasterKey;
}

inline std::string HashSha256(std::string_view bytes) {
  std::string digest(32, '\0');
  RequireOpenSsl(EVP_Digest(bytes.data(), bytes.size(), reinterpret_cast<uint8_t*>(digest.data()), nullptr,
                            EVP_sha256(), nullptr) == 1);
  return digest;
}

}  // namespace keyway::cipher
