// SPDX-License-Identifier: Apache-2.0
//
// An encrypted backup, full or incremental. Its plain text is the file that would have been written without encryption.
//
//   header     4096 bytes: "keyway encrypted backup 1\n" | wrapped data key | ID of the base, or 32 zeros | zeros
//   chunks     sealed records of 64 KiB (keyway/cipher.hpp). The last one is a multiple of 4096 bytes, up to that size.
//   checksum   SHA-256 of all bytes before it. It is the ID by which an incremental backup names this one.
//
// Each file has its own data key. The position of a chunk is the SHA-256 of the header, its number as a little-endian u64,
// and a byte that is 1 for the last chunk. The plain text of the last chunk is padded with the byte 0x80 and zeros. The
// checksum covers only ciphertext, so it reveals nothing, and damage can be told from a wrong key.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "backup/digest.h"
#include "keyway/cipher.hpp"

namespace keyway {

inline constexpr std::string_view kEncryptedBackupPrefix = "keyway encrypted backup ";
inline constexpr std::string_view kEncryptedBackupMark = "keyway encrypted backup 1\n";
// The first bytes of a file that the next two functions need.
inline constexpr size_t kEncryptedBackupHeadBytes =
    kEncryptedBackupMark.size() + cipher::kWrappedKeyBytes + kBackupDigestBytes;

// Returns the ID of the master key in hexadecimal, or "" if `head` does not start an encrypted backup of this format.
std::string MasterKeyOfBackup(std::string_view head);
// Returns the ID of the backup that an encrypted incremental backup follows, or "".
std::string BaseOfEncryptedBackup(std::string_view head);

// Encrypts one backup as a stream. It belongs to one thread.
class BackupEncryptor {
 public:
  // Uses the current key of `master_keys`. `base_id` is empty for a full backup.
  BackupEncryptor(const kw_keys& master_keys, std::string_view base_id)
      : BackupEncryptor(master_keys, base_id, cipher::MakeRandomKey()) {}

  // Each returns the next bytes of the file, which may be none.
  std::string Add(std::string_view plain);
  std::string Finish();

 private:
  BackupEncryptor(const kw_keys& master_keys, std::string_view base_id, const cipher::Key& data_key);
  void SealChunk(bool is_last);
  std::string TakeOutput();

  cipher::Sealer sealer_;
  std::string header_digest_, chunk_, output_;
  uint64_t chunk_count_ = 0;
  BackupDigest digest_;
};

// Reads any part of an encrypted backup's plain text, and decrypts only the chunks of that part. It keeps at most 16 MiB,
// and one bit for each chunk. It does not verify the checksum. Its error texts continue a sentence whose subject is the
// file. It belongs to one thread.
class BackupDecryptor {
 public:
  // Sets `out` to `count` bytes, which may be kept in `buffer`. Returns an error text.
  using ReadBytes =
      std::function<std::string(uint64_t offset, size_t count, std::string* buffer, std::string_view* out)>;

  // Authenticates the header and the last chunk, which detects a truncation. `file_bytes` includes the checksum.
  std::string Open(uint64_t file_bytes, ReadBytes read_file, const kw_keys& master_keys);
  // Returns whether Open() has failed because the file's master key was not given.
  [[nodiscard]] bool needs_key() const { return needs_key_; }
  [[nodiscard]] uint64_t plain_bytes() const { return plain_bytes_; }

  // Is a ReadBytes for the plain text. All bytes that it returns are authentic.
  std::string Read(uint64_t offset, size_t count, std::string* buffer, std::string_view* out);
  // Authenticates the chunks that were never read. `on_progress` receives the size of all authenticated chunks.
  std::string AuthenticateUnreadChunks(const std::function<void(uint64_t bytes)>& on_progress);
  // Frees the memory of the chunks that were kept for later reads.
  void DropCache() { cache_.clear(); }

 private:
  struct CachedChunk {
    std::optional<uint64_t> number;
    std::string plain;
  };

  [[nodiscard]] size_t GetSealedBytes(uint64_t number) const;
  std::string DecryptChunk(uint64_t number, char* out);
  std::string LoadChunk(uint64_t number, std::string_view* out);

  ReadBytes read_file_;
  std::optional<cipher::Opener> opener_;
  std::string header_digest_, sealed_;
  uint64_t sealed_bytes_ = 0, plain_bytes_ = 0;  // Of all chunks.
  std::vector<bool> is_authenticated_;           // By chunk.
  std::map<uint64_t, CachedChunk> cache_;        // By the chunk's number modulo the capacity.
  bool needs_key_ = false;
};

inline constexpr size_t kEncryptedBackupHeaderBytes = 4096;

}  // namespace keyway
