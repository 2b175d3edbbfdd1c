// SPDX-License-Identifier: Apache-2.0
#include "backup/bucket.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <utility>

#include "backup/increment.h"
#include "layout/disk_files.h"

namespace keyway {
namespace {

constexpr size_t kPartBytesMin = 8 << 20;
constexpr uint64_t kPartsMax = 9'000;  // S3 takes 10,000.

// Writes all of `bytes` at `*offset` and advances it. Returns 0 or an errno.
int WriteAt(int file, std::string_view bytes, uint64_t* offset) {
  while (!bytes.empty()) {
    const ssize_t count = ::pwrite(file, bytes.data(), bytes.size(), static_cast<off_t>(*offset));
    if (count < 0 && errno == EINTR) continue;
    if (count < 0) return errno;
    *offset += static_cast<uint64_t>(count);
    bytes.remove_prefix(static_cast<size_t>(count));
  }
  return 0;
}

// All of these bytes of a file, or an error text.
std::string ReadAt(int file, uint64_t offset, size_t count, std::string* out) {
  out->resize(count);
  for (size_t have = 0; have < count;) {
    const ssize_t more = ::pread(file, out->data() + have, count - have, static_cast<off_t>(offset + have));
    if (more < 0 && errno == EINTR) continue;
    if (more <= 0) return more < 0 ? std::strerror(errno) : "the file was truncated during the upload";
    have += static_cast<size_t>(more);
  }
  return "";
}

// Returns whether `remote` is the end of the file. A backup ends with its SHA-256, so this tells it from an older object
// with the same key and size.
bool IsEndOfFile(int file, uint64_t bytes, std::string_view remote) {
  std::string local;
  return bytes >= kBackupDigestBytes && ReadAt(file, bytes - kBackupDigestBytes, kBackupDigestBytes, &local).empty() &&
         remote.ends_with(local);
}

}  // namespace

std::optional<S3Url> ParseS3Url(std::string_view text) {
  constexpr std::string_view kScheme = "s3://";
  if (!text.starts_with(kScheme)) return std::nullopt;
  text.remove_prefix(kScheme.size());
  const size_t slash = std::min(text.find('/'), text.size());
  return S3Url{std::string(text.substr(0, slash)),
               std::string(text.substr(std::min(slash + 1, text.size())))};
}

Bucket::Bucket(S3Access access, std::string name, int stop)
    : client_(std::move(access), std::move(name), stop) {}

PlaceStatus Bucket::Put(const std::string& path, const std::string& key) {
  const layout::OpenFile file(path, O_RDONLY);
  struct stat info = {};
  if (file.get() < 0 || ::fstat(file.get(), &info) != 0) return PlaceStatus::FromErrno(path, errno);
  const auto bytes = static_cast<uint64_t>(info.st_size);
  const size_t part_bytes = std::max<size_t>(kPartBytesMin, bytes / kPartsMax + 1);
  if (bytes > part_bytes) return PutParts(file.get(), bytes, part_bytes, key);
  std::string body;
  if (const std::string error = ReadAt(file.get(), 0, bytes, &body); !error.empty())
    return {PlaceStatus::Code::kFailed, path + ": " + error};
  const s3::Reply reply = client_.Send({.method = "PUT", .key = key, .body = body, .creates_object = true});
  if (reply.IsSuccess() && !reply.http.etag.empty()) return VerifyUpload(file.get(), bytes, key);
  // A locked bucket refuses the retry of an upload whose first attempt succeeded without a response.
  if (reply.Classify() == PlaceStatus::Code::kLocked && HasSameEnd(file.get(), bytes, key)) return {};
  return client_.DescribeFailure(reply);
}

// An upload that the store has dropped must not count as a backup.
PlaceStatus Bucket::VerifyUpload(int file, uint64_t bytes, const std::string& key) {
  // S3 bills a listing like an upload, and a read at less than a tenth of that.
  const s3::Reply end =
      client_.SendOnce({.method = "GET", .key = key, .range = "bytes=-" + std::to_string(kBackupDigestBytes)});
  if (end.IsSuccess() && IsEndOfFile(file, bytes, end.http.body)) return {};
  s3::Backoff backoff = client_.StartBackoff();
  do {
    std::vector<ListedFile> objects;
    const PlaceStatus status = List("", {.prefix = key, .count_max = 1}, &objects);
    // Keys that may only write are common for backups.
    if (!status.ok()) return status.code == PlaceStatus::Code::kDenied ? PlaceStatus() : status;
    if (!objects.empty() && objects[0].name == key && objects[0].bytes == bytes) return {};
  } while (backoff.Wait());
  return {PlaceStatus::Code::kFailed, "the store accepted " + client_.FormatUrl(key) +
                                          ", but does not list it with its size of " + std::to_string(bytes) +
                                          " bytes: check the store"};
}

PlaceStatus Bucket::PutParts(int file, uint64_t bytes, size_t part_bytes, const std::string& key) {
  const s3::Reply begun = client_.Send({.method = "POST", .key = key, .query = "uploads=", .creates_object = true});
  const std::string upload = http::PercentEncode(begun.document.Child("UploadId").text);
  if (!begun.IsSuccess() || upload.empty()) return client_.DescribeFailure(begun);
  const PlaceStatus status = SendParts(file, bytes, part_bytes, key, upload);
  if (status.ok()) return VerifyUpload(file, bytes, key);
  // Its parts would stay, and be paid for. If this fails, too, a rule of the bucket has to delete them.
  (void)client_.Send({.method = "DELETE",
                      .key = key,
                      .query = "uploadId=" + upload,
                      .patience = s3::Request::Patience::kCleanup});
  return status;
}

PlaceStatus Bucket::SendParts(int file, uint64_t bytes, size_t part_bytes, const std::string& key,
                              const std::string& upload) {
  std::string list = "<CompleteMultipartUpload>", part;
  int number = 1;
  for (uint64_t at = 0; at < bytes; at += part_bytes, ++number) {
    ReportProgress("uploading", at, bytes);
    const std::string error = ReadAt(file, at, std::min<uint64_t>(part_bytes, bytes - at), &part);
    if (!error.empty()) {
      return {PlaceStatus::Code::kFailed,
              "cannot read the backup for the upload to " + client_.FormatUrl(key) + ": " + error};
    }
    const std::string query = "partNumber=" + std::to_string(number) + "&uploadId=" + upload;
    const s3::Reply reply = client_.Send({.method = "PUT", .key = key, .query = query, .body = part});
    if (!reply.IsSuccess() || reply.http.etag.empty()) return client_.DescribeFailure(reply);
    list += "<Part><PartNumber>" + std::to_string(number) + "</PartNumber><ETag>" +
            s3::EscapeXml(reply.http.etag) + "</ETag></Part>";
  }
  ReportProgress("uploading", bytes, bytes);
  list += "</CompleteMultipartUpload>";
  const s3::Request complete = {.method = "POST",
                                .key = key,
                                .query = "uploadId=" + upload,
                                .body = list,
                                .patience = s3::Request::Patience::kLong};
  for (s3::Backoff backoff = client_.StartBackoff();;) {
    // S3 sends status 200 before it knows the result, so only the document proves success.
    const s3::Reply reply = client_.SendOnce(complete);
    if (reply.IsSuccess() && reply.document.name == "CompleteMultipartUploadResult") return {};
    // An earlier attempt may have completed the upload and lost its response.
    if (reply.code == "NoSuchUpload" && HasSameEnd(file, bytes, key)) return {};
    if (!(reply.IsSuccess() ? backoff.Wait() : client_.PrepareRetry(reply, &backoff)))
      return client_.DescribeFailure(reply);
  }
}

// Small objects, such as the many segments of a chain, would only hide the progress of the work that reads them.
void Bucket::ReportProgress(std::string_view phase, uint64_t done_bytes, uint64_t total_bytes) const {
  const ProgressCallback& on_progress = client_.access().on_progress;
  if (on_progress && std::max(done_bytes, total_bytes) > kPartBytesMin) on_progress(phase, done_bytes, total_bytes);
}

bool Bucket::HasSameEnd(int file, uint64_t bytes, const std::string& key) {
  std::string end;
  return ReadEnd(key, kBackupDigestBytes, &end).ok() && IsEndOfFile(file, bytes, end);
}

PlaceStatus Bucket::PrepareRead(const std::string& key, s3::Request* request) {
  *request = {.method = "GET", .key = key};
  const int64_t time_ms = client_.settings().version_at_ms;
  if (time_ms == 0) return {};
  if (!versions_.contains(key)) {
    if (PlaceStatus status = s3::ListVersionsAt(&client_, key, time_ms, &versions_); !status.ok())
      return status;
  }
  const auto version = versions_.find(key);
  if (version == versions_.end() || version->second.is_delete_marker) {
    return {PlaceStatus::Code::kMissing,
            client_.FormatUrl(key) + " did not exist at the time in AWS_S3_VERSION_AT"};
  }
  request->query = "versionId=" + http::PercentEncode(version->second.id);
  return {};
}

PlaceStatus Bucket::Get(const std::string& key, const std::string& path) {
  const layout::OpenFile file(path, O_WRONLY | O_CREAT | O_TRUNC);
  return file.get() < 0 ? PlaceStatus::FromErrno(path, errno) : Get(key, file.get(), path);
}

PlaceStatus Bucket::Get(const std::string& key, int file, const std::string& path) {
  uint64_t offset = 0;
  bool has_body = false;  // Of the current attempt.
  int write_errno = 0;
  s3::Request request;
  if (PlaceStatus status = PrepareRead(key, &request); !status.ok()) return status;
  uint64_t body_bytes = 0;
  uint64_t total_bytes = 0;
  request.on_length = [&body_bytes](uint64_t bytes) { body_bytes = bytes; };
  request.on_body = [&](int status, std::string_view bytes) {
    // A store without support for ranges sends the whole object again.
    if (!std::exchange(has_body, true) && status != 206) offset = 0;
    if (body_bytes != 0) total_bytes = offset + std::exchange(body_bytes, 0);
    write_errno = WriteAt(file, bytes, &offset);
    ReportProgress("downloading", offset, total_bytes);
    return write_errno == 0;
  };
  for (s3::Backoff backoff = client_.StartBackoff();; has_body = false) {
    const s3::Reply reply = client_.SendOnce(request);
    if (write_errno != 0) return PlaceStatus::FromErrno(path, write_errno);
    if (reply.IsSuccess()) return {};
    if (!client_.PrepareRetry(reply, &backoff)) return client_.DescribeFailure(reply);
    if (!has_body) continue;
    request.range = "bytes=" + std::to_string(offset) + "-";
    request.if_match = reply.http.etag;
  }
}

PlaceStatus Bucket::ReadRange(const std::string& key, uint64_t offset, size_t count, std::string* out) {
  constexpr int kRangeNotSatisfiable = 416;
  s3::Request request;
  if (PlaceStatus status = PrepareRead(key, &request); !status.ok()) return status;
  request.range = "bytes=" + std::to_string(offset) + "-" + std::to_string(offset + count - 1);
  uint64_t skipped = 0;
  // A store without support for ranges sends the whole object, so the transfer is cut short.
  request.on_body = [&](int status, std::string_view bytes) {
    const size_t before_range = status == 206 ? 0 : std::min<uint64_t>(offset - skipped, bytes.size());
    skipped += before_range;
    return out->append(bytes.substr(before_range)).size() <= count;
  };
  for (s3::Backoff backoff = client_.StartBackoff();; skipped = 0) {
    out->clear();
    const s3::Reply reply = client_.SendOnce(request);
    if (reply.IsSuccess() || out->size() > count || reply.http.status == kRangeNotSatisfiable) break;
    if (!client_.PrepareRetry(reply, &backoff)) return client_.DescribeFailure(reply);
  }
  out->resize(std::min(out->size(), count));
  return {};
}

PlaceStatus Bucket::ReadEnd(const std::string& key, size_t count, std::string* out) {
  s3::Request request;
  if (PlaceStatus status = PrepareRead(key, &request); !status.ok()) return status;
  request.range = "bytes=-" + std::to_string(count);
  const s3::Reply reply = client_.Send(request);
  if (!reply.IsSuccess()) return client_.DescribeFailure(reply);
  const std::string& body = reply.http.body;
  // Who knows no ranges gives all of it.
  if (body.size() < count || (reply.http.status == 206 && body.size() != count)) {
    return {PlaceStatus::Code::kFailed, client_.FormatUrl(key) + ": requested the last " + std::to_string(count) +
                                            " bytes, but received " + std::to_string(body.size())};
  }
  *out = body.substr(body.size() - count);
  return {};
}

PlaceStatus Bucket::List(const std::string& folder, const ListRange& range, std::vector<ListedFile>* out) {
  const int64_t time_ms = client_.settings().version_at_ms;
  if (time_ms == 0) return s3::ListObjects(&client_, folder, range, out);
  out->clear();
  const std::string prefix = folder + range.prefix;
  if (PlaceStatus status = s3::ListVersionsAt(&client_, prefix, time_ms, &versions_); !status.ok()) return status;
  for (auto at = versions_.lower_bound(prefix); at != versions_.end() && out->size() < range.count_max; ++at) {
    const auto& [key, version] = *at;
    if (!key.starts_with(prefix)) break;
    const std::string name = key.substr(folder.size());
    if (!version.is_delete_marker && range.Includes(name)) out->push_back({name, version.bytes, version.modified_ms});
  }
  return {};
}

PlaceStatus Bucket::Remove(const std::string& key) {
  s3::Reply reply = client_.Send({.method = "DELETE", .key = key});
  if (!reply.IsSuccess()) return reply.code == "NoSuchKey" ? PlaceStatus() : client_.DescribeFailure(reply);
  keeps_deleted_objects_ = reply.http.headers["x-amz-delete-marker"] == "true";
  return {};
}

}  // namespace keyway
