// SPDX-License-Identifier: Apache-2.0
#include "key_file.h"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>

#include "keyway/directory.hpp"
#include "keyway/error.hpp"
#include "keyway/replace_file.hpp"

namespace keyway::encryption {
namespace {

constexpr std::string_view kFirstLine = "keyway encryption 1\n";
constexpr size_t kChecksumBytes = 32;
constexpr size_t kKeyFileBytesMax = 64 << 10;

int32_t ReadBytes(const std::string& path, std::string* out, kw_error* error) {
  const int file = ::open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK);
  if (file < 0) return FailErrno(error, path, "open", errno);
  out->resize(kKeyFileBytesMax);
  const ssize_t count = ::read(file, out->data(), out->size());
  const int number = errno;
  ::close(file);
  if (count < 0) return FailErrno(error, path, "read", number);
  out->resize(static_cast<size_t>(count));
  return KW_OK;
}

}  // namespace

int32_t ReadKeyFile(const std::string& dir, std::string_view section, const kw_keys& master_keys,
                    DataKey* out, kw_error* error) {
  const std::string path = dir + "/" KW_ENCRYPTED_KEY_FILE;
  std::string bytes;
  if (const int32_t code = ReadBytes(path, &bytes, error); code != KW_OK) return code;
  const size_t body_bytes = bytes.size() < kChecksumBytes ? 0 : bytes.size() - kChecksumBytes;
  const std::string_view body = std::string_view(bytes).substr(0, body_bytes);
  if (bytes.substr(body_bytes) != cipher::HashSha256(body)) {
    return Fail(error, KW_DATA_LOSS,
                "the data key is damaged, so the data cannot be read. Replace this member. ",
                "The checksum of ", path, " does not match");
  }
  if (!body.starts_with(kFirstLine)) {
    return FailDetail(
        error, KW_FAILED_PRECONDITION, KW_DETAIL_FORMAT_TOO_NEW,
        "this version reads encryption format 1, and the data has a newer one. Nothing was changed. ",
        "Use the version that wrote ", path);
  }
  const std::string_view wrapped = body.substr(kFirstLine.size());
  out->master_key_id = cipher::ShowKeyId(wrapped);
  switch (cipher::UnwrapKey(master_keys, section, wrapped, &out->key)) {
    case cipher::Unwrapped::kOk:
      return KW_OK;
    case cipher::Unwrapped::kUnknownMasterKey:
      return FailDetail(error, KW_FAILED_PRECONDITION, KW_DETAIL_BAD_CONFIG,
                        "wrong master key: the data needs key ", out->master_key_id,
                        ", and the current key is ", cipher::CurrentKeyId(master_keys),
                        ". Nothing was changed. Add the needed key to the master keys of ", dir);
    case cipher::Unwrapped::kNotAuthentic:
      break;
  }
  return FailDetail(error, KW_FAILED_PRECONDITION, KW_DETAIL_BAD_CONFIG, path, " was not written for [",
                    section, "]. Nothing was changed. Check [storage] dir and [log] dir");
}

int32_t WriteKeyFile(const std::string& dir, std::string_view section, const kw_keys& master_keys,
                     DataKey* data_key, kw_error* error) {
  const std::string path = dir + "/" KW_ENCRYPTED_KEY_FILE;
  std::string bytes(kFirstLine);
  bytes += cipher::WrapKey(master_keys, section, data_key->key);
  bytes += cipher::HashSha256(bytes);
  if (!ReplaceFile(path, bytes)) return FailErrno(error, path, "write", errno);
  data_key->master_key_id = cipher::CurrentKeyId(master_keys);
  return KW_OK;
}

}  // namespace keyway::encryption
