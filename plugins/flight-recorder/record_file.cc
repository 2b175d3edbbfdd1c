// SPDX-License-Identifier: Apache-2.0
#include "record_file.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdint>
#include <filesystem>
#include <system_error>
#include <utility>

#include "keyway/crc32c.h"
#include "keyway/files.hpp"
#include "keyway/formats.h"
#include "keyway/replace_file.hpp"

namespace keyway::flight_recorder {
namespace {

constexpr std::string_view kFileMagic = "KWFLIGHT";
constexpr std::string_view kFrameMark = "\xF7\x1E";
constexpr std::string_view kKeyPurpose = "flight record";
constexpr size_t kFileHeaderBytes = 16, kFrameHeaderBytes = 8;
constexpr size_t kPayloadBytesMax = UINT16_MAX;
// A file has at most the timeline's entries, this much growth and one batch. Its replacement exists beside it for a moment.
constexpr size_t kGrowthBytesMax = 2U << 20;
constexpr size_t kFileBytesMax = 10U << 20;
// This bounds the time that a file of garbage takes to read.
constexpr size_t kBadFramesMax = 4096;

void PutNumber(uint64_t number, size_t byte_count, std::string* out) {
  for (size_t i = 0; i < byte_count; ++i) out->push_back(static_cast<char>(number >> (8 * i)));
}

uint32_t GetNumber(std::string_view bytes) {
  uint32_t number = 0;
  for (size_t i = 0; i < bytes.size(); ++i) number |= uint32_t{static_cast<uint8_t>(bytes[i])} << (8 * i);
  return number;
}

// Returns the number of bytes that belong to no intact frame. `visit` returns false for a payload that it cannot use.
size_t ReadFrames(std::string_view rest, const std::function<bool(std::string_view payload)>& visit) {
  size_t skipped_bytes = 0;
  for (size_t bad_count = 0; rest.size() >= kFrameHeaderBytes && bad_count < kBadFramesMax;) {
    const size_t length = GetNumber(rest.substr(2, 2));
    const std::string_view payload = rest.substr(kFrameHeaderBytes, length);
    if (rest.starts_with(kFrameMark) && payload.size() == length &&
        GetNumber(rest.substr(4, 4)) == kw_crc32c(0, payload.data(), length) && visit(payload)) {
      rest.remove_prefix(kFrameHeaderBytes + length);
      continue;
    }
    const size_t next = std::min(rest.find(kFrameMark, 1), rest.size());
    rest.remove_prefix(next);
    skipped_bytes += next;
    ++bad_count;
  }
  return skipped_bytes + rest.size();
}

}  // namespace

RecordFile::RecordFile(std::string path, const kw_keys* maybe_keys)
    : path_(std::move(path)), maybe_keys_(maybe_keys) {}

bool RecordFile::encrypts() const {
  return maybe_keys_ != nullptr && (maybe_keys_->flags & KW_KEYS_DECRYPT) == 0;
}

std::string RecordFile::Load(const std::function<void(std::string_view entry)>& visit) {
  ::unlink((path_ + ".new").c_str());
  if (::access(path_.c_str(), F_OK) != 0 && errno == ENOENT) return "";
  is_appendable_ = false;
  std::string bytes;
  std::error_code code;
  if (const uintmax_t size = std::filesystem::file_size(path_, code); size <= kFileBytesMax)
    bytes.reserve(size);
  std::string fault = ReadNamedFile(path_, kFileBytesMax, &bytes);
  const std::string_view file = bytes;
  const bool has_header = file.size() >= kFileHeaderBytes && file.starts_with(kFileMagic);
  const size_t key_bytes = has_header ? GetNumber(file.substr(12, 4)) : 0;
  // Names in clear text must not outlast a replacement that fails.
  if (encrypts() && key_bytes == 0) Delete();
  if (!fault.empty() || file.empty()) return fault;
  if (!has_header || key_bytes > file.size() - kFileHeaderBytes) return "its header is damaged";
  if (const uint32_t format = GetNumber(file.substr(8, 4)); format != kFlightRecordFormat) {
    return "it has format " + std::to_string(format) + ", and this release reads format " +
           std::to_string(kFlightRecordFormat);
  }
  const std::string_view wrapped_key = file.substr(kFileHeaderBytes, key_bytes);
  cipher::Key key = {};
  if (key_bytes != 0 && (maybe_keys_ == nullptr || cipher::UnwrapKey(*maybe_keys_, kKeyPurpose, wrapped_key,
                                                                     &key) != cipher::Unwrapped::kOk)) {
    return "it is encrypted with a master key that this member does not have";
  }
  cipher::Opener opener(key);
  std::string entry;
  const size_t skipped_bytes =
      ReadFrames(file.substr(kFileHeaderBytes + key_bytes), [&](std::string_view payload) {
        entry.resize(cipher::PlainBytes(Slice(payload)));
        if (key_bytes != 0 && !opener.Open("", Slice(payload), reinterpret_cast<uint8_t*>(entry.data())))
          return false;
        visit(key_bytes == 0 ? payload : entry);
        return true;
      });
  const bool has_wanted_key =
      encrypts() ? wrapped_key.starts_with(cipher::KeyIdOf(cipher::MasterKeyAt(*maybe_keys_, 0)))
                 : key_bytes == 0;
  is_appendable_ = has_wanted_key && skipped_bytes == 0;
  if (encrypts()) sealer_.emplace(key);
  file_bytes_ = is_appendable_ ? file.size() : 0;
  return skipped_bytes == 0 ? "" : std::to_string(skipped_bytes) + " damaged bytes were skipped";
}

bool RecordFile::NeedsReplacing(size_t retained_bytes) const {
  return !is_appendable_ || file_bytes_ > retained_bytes + kGrowthBytesMax;
}

std::string RecordFile::BeginFile() {
  std::string wrapped_key;
  if (encrypts()) {
    const cipher::Key key = cipher::MakeRandomKey();
    wrapped_key = cipher::WrapKey(*maybe_keys_, kKeyPurpose, key);
    sealer_.emplace(key);
  }
  std::string header(kFileMagic);
  PutNumber(kFlightRecordFormat, 4, &header);
  PutNumber(wrapped_key.size(), 4, &header);
  return header + wrapped_key;
}

void RecordFile::AppendFrames(std::span<const std::string> entries, std::string* out) {
  size_t bytes_max = out->size();
  for (const std::string& entry : entries)
    bytes_max += kFrameHeaderBytes + cipher::kOverheadBytes + entry.size();
  out->reserve(bytes_max);
  for (const std::string& entry : entries) {
    const std::string payload = sealer_.has_value() ? sealer_->Seal("", entry) : entry;
    if (payload.size() > kPayloadBytesMax) continue;
    out->append(kFrameMark);
    PutNumber(payload.size(), 2, out);
    PutNumber(kw_crc32c(0, payload.data(), payload.size()), 4, out);
    out->append(payload);
  }
}

bool RecordFile::Append(std::span<const std::string> entries) {
  const bool is_new = file_bytes_ == 0;
  std::string bytes = is_new ? BeginFile() : "";
  AppendFrames(entries, &bytes);
  const int flags =
      O_WRONLY | O_APPEND | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK | (is_new ? O_CREAT | O_EXCL : 0);
  const int file = ::open(path_.c_str(), flags, 0600);
  is_appendable_ = file >= 0 && ::write(file, bytes.data(), bytes.size()) == std::ssize(bytes);
  if (file >= 0) ::close(file);
  file_bytes_ += bytes.size();
  return is_appendable_;
}

bool RecordFile::Replace(std::span<const std::string> entries) {
  // `kubeadm reset` empties the directory before the member stops, and `kubeadm join` needs it to stay empty.
  std::error_code error;
  if (file_bytes_ != 0 && std::filesystem::is_empty(std::filesystem::path(path_).parent_path(), error)) {
    errno = ENOENT;
    return false;
  }
  std::string bytes = BeginFile();
  AppendFrames(entries, &bytes);
  file_bytes_ = bytes.size();
  is_appendable_ = ReplaceFile(path_, bytes);
  const int code = errno;
  if (!is_appendable_) ::unlink((path_ + ".new").c_str());  // On a full disk, the member needs that space.
  errno = code;
  return is_appendable_;
}

void RecordFile::Delete() const { ::unlink(path_.c_str()); }

}  // namespace keyway::flight_recorder
