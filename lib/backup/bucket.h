// SPDX-License-Identifier: Apache-2.0
//
// Bucket: files in an S3-compatible object store, by HTTP or HTTPS with AWS's signature, version 4. Of one thread.
//
// An object is there in full or not at all. A large file goes in parts, which become an object when all of them are
// there; what breaks off is tried again from the part on, and given up when that fails several times.
// Source: Amazon S3 API reference, 2006-03-01.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "backup/listing.h"
#include "backup/place_status.h"
#include "backup/s3/client.h"
#include "backup/s3/object_list.h"

namespace keyway {

struct S3Url {
  std::string bucket, key;  // "s3://BUCKET/KEY"; the key may be empty.
};
std::optional<S3Url> ParseS3Url(std::string_view text);

class Bucket {
 public:
  // `stop`: a file that becomes readable when nothing is to be waited for any more; -1: there is none.
  Bucket(S3Access access, std::string name, int stop = -1);

  // Verifies afterwards that the object exists, unless the credentials may neither read nor list it.
  PlaceStatus Put(const std::string& path, const std::string& key);
  // What is at `path` is overwritten, also if it fails.
  PlaceStatus Get(const std::string& key, const std::string& path);
  // The same into an open, empty file. `path` names it in errors.
  PlaceStatus Get(const std::string& key, int file, const std::string& path);
  // Fewer bytes if it has no more.
  PlaceStatus ReadRange(const std::string& key, uint64_t offset, size_t count, std::string* out);
  PlaceStatus ReadBegin(const std::string& key, size_t count, std::string* out) {
    return ReadRange(key, 0, count, out);
  }
  PlaceStatus ReadEnd(const std::string& key, size_t count, std::string* out);
  // Replaces `out` with the results of `range`. The names of both are relative to `folder`, which is empty or ends
  // with a slash.
  PlaceStatus List(const std::string& folder, const ListRange& range, std::vector<ListedFile>* out);
  // Also if it is not there.
  PlaceStatus Remove(const std::string& key);

  // Returns whether the last deletion only added a delete marker.
  bool keeps_deleted_objects() const { return keeps_deleted_objects_; }

 private:
  PlaceStatus VerifyUpload(int file, uint64_t bytes, const std::string& key);
  PlaceStatus PutParts(int file, uint64_t bytes, size_t part_bytes, const std::string& key);
  PlaceStatus SendParts(int file, uint64_t bytes, size_t part_bytes, const std::string& key,
                        const std::string& upload);
  void ReportProgress(std::string_view phase, uint64_t done_bytes, uint64_t total_bytes) const;
  bool HasSameEnd(int file, uint64_t bytes, const std::string& key);
  // Makes `request` a download of the object, in the version that the settings select.
  PlaceStatus PrepareRead(const std::string& key, s3::Request* request);

  s3::Client client_;
  std::map<std::string, s3::ObjectVersion> versions_;  // By key. It is used only with S3Access::version_at.
  bool keeps_deleted_objects_ = false;
};

}  // namespace keyway
