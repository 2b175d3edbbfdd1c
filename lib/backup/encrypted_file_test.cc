// SPDX-License-Identifier: Apache-2.0
//
// Tests of encrypted backups, and of the record cipher and key source beneath them.
#include "backup/encrypted_file.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <set>
#include <string>
#include <vector>

#include "keyway/key_source.hpp"

namespace keyway {
namespace {

constexpr char kHexKey[] = "000102030405060708090a0b0c0d0e0f101112131415161718191A1B1C1D1E1F";
constexpr char kSameKeyInBase64[] = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";

class EncryptedBackup : public testing::Test {
 protected:
  EncryptedBackup() { EXPECT_EQ(keys_.Parse(kHexKey), ""); }

  std::string Encrypt(const std::string& plain) {
    BackupEncryptor encryptor(*keys_.table(), "");
    std::string file = encryptor.Add(plain.substr(0, plain.size() / 3));
    file += encryptor.Add(plain.substr(plain.size() / 3));
    return file += encryptor.Finish();
  }
  std::string Open(const std::string& file, BackupDecryptor* decryptor) {
    const auto read = [this, &file](uint64_t offset, size_t count, std::string*, std::string_view* out) {
      *out = std::string_view(file).substr(offset, count);
      read_bytes_ += count;
      return std::string();
    };
    return decryptor->Open(file.size(), read, *keys_.table());
  }
  // Returns the plain text, or the error.
  std::string Decrypt(const std::string& file) {
    BackupDecryptor decryptor;
    std::string buffer, error = Open(file, &decryptor);
    std::string_view plain;
    if (error.empty()) error = decryptor.Read(0, decryptor.plain_bytes(), &buffer, &plain);
    return error.empty() ? std::string(plain) : error;
  }

  size_t read_bytes_ = 0;
  KeySource keys_;
};

TEST_F(EncryptedBackup, KeepsEverySizeAroundPagesAndChunks) {
  for (const size_t size : {0, 1, 4063, 4064, 4065, 65503, 65504, 65505, 131008, 200000}) {
    for (const char filler : {'\0', '\x80', 'x'}) {
      const std::string plain(size, filler), file = Encrypt(plain);
      EXPECT_EQ(file.size() % 4096, kBackupDigestBytes) << size;
      EXPECT_EQ(file.substr(file.size() - 32), cipher::HashSha256(file.substr(0, file.size() - 32)));
      EXPECT_TRUE(Decrypt(file) == plain) << size;
    }
  }
}

TEST_F(EncryptedBackup, RejectsChangedMovedAndMissingChunks) {
  constexpr size_t kHeader = 4096, kChunk = 65536;
  const std::string file = Encrypt(std::string(200000, 'x'));
  std::string flipped = file, swapped = file, other_base = file;
  flipped[kHeader + kChunk + 100] ^= 1;
  swapped.replace(kHeader, kChunk, file, kHeader + kChunk, kChunk);
  other_base[kEncryptedBackupHeadBytes - 1] = 1;
  const std::string cut = file.substr(0, kHeader + 2 * kChunk + kBackupDigestBytes);
  for (const std::string& bad : {flipped, swapped, other_base, cut}) {
    EXPECT_THAT(Decrypt(bad), testing::HasSubstr("fails authentication"));
  }
}

TEST_F(EncryptedBackup, ReadsAnyRangeFromItsOwnChunks) {
  constexpr size_t kChunk = 65504;
  std::string plain;
  for (int number = 0; plain.size() < 260 * kChunk; ++number)
    plain += std::to_string(number) + std::string(99, ' ');
  const std::string file = Encrypt(plain);
  BackupDecryptor decryptor;
  ASSERT_EQ(Open(file, &decryptor), "");
  std::string buffer;
  std::string_view part;
  // Chunks 1 and 257 share a slot of the cache.
  for (const size_t offset : {size_t{0}, kChunk - 1, kChunk, 257 * kChunk, kChunk + 1}) {
    for (const size_t count : {size_t{0}, size_t{1}, kChunk - 1, kChunk, kChunk + 1, 3 * kChunk}) {
      read_bytes_ = 0;
      ASSERT_EQ(decryptor.Read(offset, count, &buffer, &part), "");
      EXPECT_TRUE(part == plain.substr(offset, count)) << offset << " " << count;
      EXPECT_LE(read_bytes_, count + (2 * 65536));
    }
  }
  EXPECT_EQ(decryptor.Read(plain.size(), 1, &buffer, &part), "is truncated");
}

TEST_F(EncryptedBackup, OpensWithAnOlderKeyAndNamesAMissingOne) {
  const std::string file = Encrypt("data"), id = cipher::CurrentKeyId(*keys_.table());
  const std::string newer(64, '7');
  EXPECT_EQ(MasterKeyOfBackup(file), id);
  ASSERT_EQ(keys_.Parse(newer), "");
  EXPECT_THAT(Decrypt(file), testing::HasSubstr("needs master key " + id));
  ASSERT_EQ(keys_.Parse("# rotated\n" + newer + "\r\n\n  " + kSameKeyInBase64), "");
  EXPECT_EQ(Decrypt(file), "data");
}

TEST(RecordCipher, NeverRepeatsANonceAcrossRestartsAndCounterLimits) {
  const cipher::Key key = cipher::MakeRandomKey();
  cipher::Opener opener(key);
  std::set<std::string> nonces;
  for (int restart = 0; restart < 100; ++restart) {
    cipher::Sealer sealer(key, /*records_per_salt=*/3);
    for (int i = 0; i < 10; ++i) {
      const std::string sealed = sealer.Seal("here", "v");
      EXPECT_TRUE(nonces.insert(sealed.substr(0, cipher::kHeadBytes)).second);
      EXPECT_LT(sealed[sizeof(cipher::Salt)], 3);
      uint8_t plain = 0;
      EXPECT_FALSE(opener.Open("there", Slice(sealed), &plain));
      ASSERT_TRUE(opener.Open("here", Slice(sealed), &plain));
      EXPECT_EQ(plain, 'v');
    }
  }
}

TEST(RecordCipher, RejectsEveryChangedByteAndEveryTruncation) {
  const cipher::Key key = cipher::MakeRandomKey();
  const std::string sealed = cipher::Sealer(key).Seal("here", "value");
  uint8_t plain[8];
  for (size_t i = 0; i < sealed.size(); ++i) {
    std::string changed = sealed;
    changed[i] ^= 1;
    EXPECT_FALSE(cipher::Opener(key).Open("here", Slice(changed), plain)) << i;
    EXPECT_FALSE(cipher::Opener(key).Open("here", Slice(sealed.substr(0, i)), plain)) << i;
  }
}

TEST(KeySource, RejectsMalformedKeysWithoutShowingThem) {
  for (const std::string& text : {std::string("secret"), std::string(63, 'a'), std::string(64, 'g'),
                                  std::string(32, 'a'), std::string(44, 'a'), std::string(32, '\0')}) {
    const std::string error = KeySource().Parse(std::string(kHexKey) + "\n" + text);
    EXPECT_THAT(error, testing::HasSubstr("line 2"));
    EXPECT_EQ(error.find(text), std::string::npos);
  }
  EXPECT_THAT(KeySource().Parse("# none\n"), testing::HasSubstr("contains no key"));
}

TEST(KeySource, ReportsHowACommandFailed) {
  const auto run = [](std::vector<std::string> words, int timeout_ms = 60000) {
    return KeySource().RunCommand(std::move(words), std::chrono::milliseconds(timeout_ms));
  };
  EXPECT_EQ(run({"echo", kHexKey}), "");
  EXPECT_THAT(run({"sh", "-c", std::string("echo ") + kHexKey + "; exit 3"}), testing::HasSubstr("status 3"));
  EXPECT_THAT(run({"/nonexistent"}), testing::HasSubstr("cannot be started"));
  EXPECT_THAT(run({"yes"}), testing::HasSubstr("more than 64 KiB"));
  EXPECT_THAT(run({"sleep", "600"}, 20), testing::HasSubstr("in time"));
}

}  // namespace
}  // namespace keyway
