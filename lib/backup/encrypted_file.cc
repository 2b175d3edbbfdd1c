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
// Neighboring nodes of the database share a chunk, and etcd scatters its small nodes over the file.
constexpr uint64_t kCachedChunksMax = 256;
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

std::string BackupDecryptor::Open(uint64_t file_bytes, ReadBytes read_file, const kw_keys& master_keys) {
  if (file_bytes < kEncryptedBackupHeaderBytes + kEncryptedPageBytes + kBackupDigestBytes)
    return "is truncated";
  read_file_ = std::move(read_file);
  std::string_view header;
  std::string error = read_file_(0, kEncryptedBackupHeaderBytes, &sealed_, &header);
  if (!error.empty()) return error;
  const std::string_view wrapped = header.substr(kEncryptedBackupMark.size(), cipher::kWrappedKeyBytes);
  cipher::Key data_key = {};
  const cipher::Unwrapped unwrapped = cipher::UnwrapKey(master_keys, kBackupKeyPurpose, wrapped, &data_key);
  needs_key_ = unwrapped == cipher::Unwrapped::kUnknownMasterKey;
  if (needs_key_) {
    return "needs master key " + cipher::ShowKeyId(wrapped) +
           ", which is not among the given keys: wrong master key. Add the key that was current when the "
           "backup "
           "was taken";
  }
  if (unwrapped != cipher::Unwrapped::kOk) return "is damaged: its data key fails authentication";
  opener_.emplace(data_key);
  header_digest_ = cipher::HashSha256(header);
  sealed_bytes_ = file_bytes - kEncryptedBackupHeaderBytes - kBackupDigestBytes;
  const uint64_t last_number = (sealed_bytes_ - 1) / kSealedChunkBytes;
  is_authenticated_.assign(last_number + 1, false);
  std::string_view last;
  if (error = LoadChunk(last_number, &last); !error.empty()) return error;
  const size_t mark = last.find_last_not_of('\0');
  if (mark == std::string_view::npos || last[mark] != kPaddingMark) return "has invalid padding";
  plain_bytes_ = (last_number * kPlainChunkBytes) + mark;
  return "";
}

size_t BackupDecryptor::GetSealedBytes(uint64_t number) const {
  return std::min<uint64_t>(kSealedChunkBytes, sealed_bytes_ - (number * kSealedChunkBytes));
}

std::string BackupDecryptor::DecryptChunk(uint64_t number, char* out) {
  std::string_view sealed;
  std::string error = read_file_(kEncryptedBackupHeaderBytes + (number * kSealedChunkBytes),
                                 GetSealedBytes(number), &sealed_, &sealed);
  if (!error.empty()) return error;
  const bool is_last = number + 1 == is_authenticated_.size();
  if (!opener_->Open(continuous::MakeBlockPosition(header_digest_, number, is_last), Slice(sealed),
                     reinterpret_cast<uint8_t*>(out))) {
    return "is damaged or truncated: chunk " + std::to_string(number) + " fails authentication";
  }
  is_authenticated_[number] = true;
  return "";
}

// The plain text is valid until the next call.
std::string BackupDecryptor::LoadChunk(uint64_t number, std::string_view* out) {
  CachedChunk& cached = cache_[number % kCachedChunksMax];
  if (cached.number != number) {
    cached.number.reset();
    cached.plain.resize(std::max(GetSealedBytes(number), cipher::kOverheadBytes) - cipher::kOverheadBytes);
    if (std::string error = DecryptChunk(number, cached.plain.data()); !error.empty()) return error;
    cached.number = number;
  }
  *out = cached.plain;
  return "";
}

std::string BackupDecryptor::Read(uint64_t offset, size_t count, std::string* buffer, std::string_view* out) {
  if (offset > plain_bytes_ || count > plain_bytes_ - offset) return "is truncated";
  if (buffer->size() < count) buffer->resize(count);
  for (size_t done = 0; done < count;) {
    const uint64_t number = (offset + done) / kPlainChunkBytes;
    const size_t skipped = (offset + done) % kPlainChunkBytes;
    const size_t taken = std::min(count - done, kPlainChunkBytes - skipped);
    // A whole chunk needs no copy, and no other read shares it.
    const bool is_whole = taken == kPlainChunkBytes;
    std::string_view chunk;
    std::string error = is_whole ? DecryptChunk(number, buffer->data() + done) : LoadChunk(number, &chunk);
    if (!error.empty()) return error;
    if (!is_whole) chunk.copy(buffer->data() + done, taken, skipped);
    done += taken;
  }
  *out = {buffer->data(), count};
  return "";
}

std::string BackupDecryptor::AuthenticateUnreadChunks(
    const std::function<void(uint64_t bytes)>& on_progress) {
  std::string plain(kPlainChunkBytes, '\0');
  auto count = static_cast<uint64_t>(std::count(is_authenticated_.begin(), is_authenticated_.end(), true));
  for (uint64_t number = 0; number < is_authenticated_.size(); ++number) {
    if (is_authenticated_[number]) continue;
    if (std::string error = DecryptChunk(number, plain.data()); !error.empty()) return error;
    on_progress(++count * kSealedChunkBytes);
  }
  return "";
}

}  // namespace keyway
