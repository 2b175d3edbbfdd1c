// SPDX-License-Identifier: Apache-2.0
//
// Bucket: files in an S3-compatible object store, by HTTP or HTTPS with AWS's signature, version 4. Of one thread.
//
// An object is there in full or not at all. A large file goes in parts, which become an object when all of them are
// there; what breaks off is tried again from the part on, and given up when that fails several times.
// Source: Amazon S3 API reference, 2006-03-01.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "backup/s3/client.h"

namespace keyway {

struct S3Url {
  std::string bucket, key;  // "s3://BUCKET/KEY"; the key may be empty.
};
std::optional<S3Url> ParseS3Url(std::string_view text);

class Bucket {
 public:
  struct Object {
    std::string key;
    uint64_t bytes = 0;
    int64_t modified_ms = 0;  // Since 1970. It is 0 if the store does not say.
  };

  // `stop`: a file that becomes readable when nothing is to be waited for any more; -1: there is none.
  Bucket(S3Access access, std::string name, int stop = -1);

  // Each returns an error text, which names the bucket and how to mend it.

  // It is there with its size afterwards, as far as the keys may look.
  std::string Put(const std::string& path, const std::string& key);
  // What is at `path` is overwritten, also if it fails.
  std::string Get(const std::string& key, const std::string& path);
  // The same into an open, empty file. `path` names it in errors.
  std::string Get(const std::string& key, int file, const std::string& path);
  // Fewer bytes if it has no more.
  std::string ReadBegin(const std::string& key, size_t count, std::string* out);
  std::string ReadEnd(const std::string& key, size_t count, std::string* out);
  // What begins with `prefix`, up to the next '/'.
  std::string List(const std::string& prefix, std::vector<Object>* out);
  // Also if it is not there.
  std::string Remove(const std::string& key);

  // Whether the last call failed because the credentials lack the permission.
  bool was_denied() const { return was_denied_; }

 private:
  std::string LookFor(const std::string& key, uint64_t bytes);
  std::string PutParts(int file, uint64_t bytes, size_t part_bytes, const std::string& key);
  std::string SendParts(int file, uint64_t bytes, size_t part_bytes, const std::string& key,
                        const std::string& upload);
  bool HasSameEnd(int file, uint64_t bytes, const std::string& key);
  // Returns the error text for a reply, and records whether it is a denial.
  std::string Fault(const s3::Reply& reply);

  const std::string name_;
  s3::Client client_;
  bool was_denied_ = false;
};

}  // namespace keyway
