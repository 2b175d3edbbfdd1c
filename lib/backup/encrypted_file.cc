// SPDX-License-Identifier: Apache-2.0
#include "backup/encrypted_file.h"

#include <algorithm>
#include <utility>

#include "backup/continuous/segment.h"

namespace keyway {
namespace {

constexpr size_t kEncryptedPageBytes = 4096;
constexpr size_t kSealedChunkBytes = 64 << 10;
constexpr size_t kPlainChunkBytes = kSealedChunkBytes - cipher::kOverheadBytes;
constexpr char kPaddingMark = '\x80';
constexpr std::string_view kBackupKeyPurpose = "backup";

}  // namespace

std::string MasterKeyOfBackup(std::string_view head) {
  if (head.size() < kEncryptedBackupHeadBytes || !head.starts_with(kEncryptedBackupMark)) return "";
  return cipher::ShowKeyId(head.substr(kEncryptedBackupMark.size()));
}

std::string BaseOfEncryptedBackup(std::string_view head) {
  if (MasterKeyOfBackup(head).empty()) return "";
  const std::string_view id = head.substr(kEncryptedBackupHeadBytes - kBackupDigestBytes, kBackupDigestBytes);
  return id.find_first_not_of('\0') == std::string_view::npos ? "" : std::string(id);
}

BackupEncryptor::BackupEncryptor(const kw_keys& master_keys, std::string_view base_id,
                                 const cipher::Key& data_key)
    : sealer_(data_key), output_(kEncryptedBackupMark) {
  output_.append(cipher::WrapKey(master_keys, kBackupKeyPurpose, data_key)).append(base_id);
  output_.resize(kEncryptedBackupHeaderBytes);
  header_digest_ = cipher::HashSha256(output_);
}

void BackupEncryptor::SealChunk(bool is_last) {
  output_ += sealer_.Seal(continuous::MakeBlockPosition(header_digest_, chunk_count_++, is_last), chunk_);
  chunk_.clear();
}

std::string BackupEncryptor::TakeOutput() {
  digest_.Add(output_);
  return std::exchange(output_, "");
}

std::string BackupEncryptor::Add(std::string_view plain) {
  while (!plain.empty()) {
    const size_t count = std::min(plain.size(), kPlainChunkBytes - chunk_.size());
    chunk_ += plain.substr(0, count);
    plain.remove_prefix(count);
    if (chunk_.size() == kPlainChunkBytes) SealChunk(/*is_last=*/false);
  }
  return TakeOutput();
}

std::string BackupEncryptor::Finish() {
  chunk_ += kPaddingMark;
  const size_t pages =
      (chunk_.size() + cipher::kOverheadBytes + kEncryptedPageBytes - 1) / kEncryptedPageBytes;
  chunk_.resize(pages * kEncryptedPageBytes - cipher::kOverheadBytes);
  SealChunk(/*is_last=*/true);
  std::string rest = TakeOutput();
  return rest += digest_.End();
}

std::string DecryptBackup(std::string_view file, const kw_keys& master_keys, char* out, size_t* out_bytes) {
  const std::string_view header = file.substr(0, kEncryptedBackupHeaderBytes);
  const std::string_view rest = file.substr(header.size());
  if (header.size() != kEncryptedBackupHeaderBytes ||
      rest.size() < kEncryptedPageBytes + kBackupDigestBytes) {
    return "is truncated";
  }
  const std::string_view wrapped = header.substr(kEncryptedBackupMark.size(), cipher::kWrappedKeyBytes);
  cipher::Key data_key = {};
  const cipher::Unwrapped unwrapped = cipher::UnwrapKey(master_keys, kBackupKeyPurpose, wrapped, &data_key);
  if (unwrapped == cipher::Unwrapped::kUnknownMasterKey) {
    return "needs master key " + cipher::ShowKeyId(wrapped) +
           ", which is not among the given keys: wrong master key. Add the key that was current when the "
           "backup "
           "was taken";
  }
  if (unwrapped != cipher::Unwrapped::kOk) return "is damaged: its data key fails authentication";
  cipher::Opener opener(data_key);
  const std::string header_digest = cipher::HashSha256(header);
  std::string_view chunks = rest.substr(0, rest.size() - kBackupDigestBytes);
  size_t bytes = 0;
  for (uint64_t number = 0; !chunks.empty(); ++number) {
    const std::string_view chunk = chunks.substr(0, kSealedChunkBytes);
    chunks.remove_prefix(chunk.size());
    if (!opener.Open(continuous::MakeBlockPosition(header_digest, number, chunks.empty()), Slice(chunk),
                     reinterpret_cast<uint8_t*>(out + bytes))) {
      return "is damaged or truncated: chunk " + std::to_string(number) + " fails authentication";
    }
    bytes += cipher::PlainBytes(Slice(chunk));
  }
  *out_bytes = std::string_view(out, bytes).find_last_not_of('\0');
  return *out_bytes != std::string_view::npos && out[*out_bytes] == kPaddingMark ? "" : "has invalid padding";
}

}  // namespace keyway
