// SPDX-License-Identifier: Apache-2.0
#include "backup/s3/client.h"

#include <openssl/evp.h>

#include <array>
#include <utility>

#include "keyway/base64.hpp"
#include "keyway/cipher.hpp"

namespace keyway::s3 {
namespace {

constexpr int64_t kBytesPerMbit = 125'000;
constexpr int64_t kLongStallTimeoutS = 1'800, kCleanupTimeoutMs = 2'000;

// Returns an empty string if OpenSSL is configured without MD5.
std::string ComputeMd5Base64(std::string_view bytes) {
  std::array<unsigned char, EVP_MAX_MD_SIZE> digest = {};
  size_t digest_bytes = 0;
  // The checksum has no security purpose, so it may come from outside a FIPS provider.
  if (EVP_Q_digest(nullptr, "MD5", "-fips", bytes.data(), bytes.size(), digest.data(), &digest_bytes) != 1)
    return "";
  return EncodeBase64({reinterpret_cast<const char*>(digest.data()), digest_bytes});
}

std::vector<std::string> BuildHeaders(const Request& request, const Settings& settings,
                                      const Credentials& credentials) {
  std::vector<std::string> headers;
  const auto add = [&](const std::string& name, const std::string& value) {
    if (!value.empty()) headers.push_back(name + ": " + value);
  };
  add("Content-Type", "application/octet-stream");
  add("x-amz-content-sha256", cipher::ToHex(cipher::HashSha256(request.body)));
  // Object Lock requires a checksum header. Content-MD5 is the one that every S3-compatible store understands.
  if (request.method == "PUT") add("Content-MD5", ComputeMd5Base64(request.body));
  add("x-amz-security-token", credentials.session_token);
  if (request.creates_object) add("x-amz-server-side-encryption", settings.server_side_encryption);
  add("Range", request.range);
  add("If-Match", request.if_match);
  return headers;
}

// These are the codes of Alibaba OSS and Tencent COS.
bool RefusesPathStyle(const Reply& reply) {
  return reply.code == "SecondLevelDomainForbidden" || reply.code == "PathStyleDomainForbidden";
}

std::string_view SuggestRemedy(const Reply& reply) {
  const CURLcode transfer = reply.http.code;
  if (transfer == CURLE_PEER_FAILED_VERIFICATION) {
    return "set AWS_CA_BUNDLE, or s3_ca_file in [backup], to the CA certificate of the endpoint";
  }
  if (transfer == CURLE_COULDNT_CONNECT || transfer == CURLE_COULDNT_RESOLVE_HOST) {
    return "check the endpoint and that the store is running";
  }
  const std::string& code = reply.code;
  if (code == "InvalidAccessKeyId" || code == "SignatureDoesNotMatch") {
    return "check the access key and the secret key";
  }
  if (reply.HasExpiredToken()) return "renew the session token";
  if (RefusesPathStyle(reply))
    return "set AWS_S3_ADDRESSING_STYLE, or s3_addressing_style in [backup], to virtual";
  if (code == "AccessDenied") {
    return "allow these credentials to list, read, write and delete objects in the bucket. If a policy "
           "demands "
           "an encryption header, set AWS_S3_SERVER_SIDE_ENCRYPTION, or s3_server_side_encryption in "
           "[backup]";
  }
  if (reply.Classify() == PlaceStatus::Code::kArchived) {
    return "restore the object from its archive storage class, as with `aws s3api restore-object`";
  }
  if (reply.Classify() == PlaceStatus::Code::kLocked)
    return "wait until the bucket's lock on the object expires";
  if (code == "SlowDown" || reply.http.status == 429) {
    return "the store is throttling requests, so try again later, or raise AWS_MAX_ATTEMPTS";
  }
  if (code == "NoSuchBucket") return "create the bucket, or check its name";
  if (code == "RequestTimeTooSkewed") return "correct this machine's clock";
  if (code == "AuthorizationHeaderMalformed" || code == "PermanentRedirect" ||
      code == "IllegalLocationConstraintException") {
    return "set AWS_REGION, or s3_region in [backup], to the region of the bucket";
  }
  if (code == "PreconditionFailed")
    return "the object was replaced during the download, so run the command again";
  return "";
}

}  // namespace

Client::Client(S3Access access, std::string bucket, int stop_fd)
    : access_(std::move(access)),
      bucket_(std::move(bucket)),
      stop_fd_(stop_fd),
      settings_error_(ResolveSettings(access_, bucket_, &settings_)),
      credentials_(access_, settings_, stop_fd),
      is_virtual_host_(PrefersVirtualHost(settings_, bucket_)),
      stall_timeout_(settings_.attempts_max) {}

Reply Client::Send(const Request& request) {
  for (Backoff backoff = StartBackoff();;) {
    Reply reply = SendOnce(request);
    if (!PrepareRetry(reply, &backoff)) return reply;
  }
}

Reply Client::SendOnce(const Request& request) {
  if (!settings_error_.empty()) return Reply::FromError(settings_error_);
  if (settings_.version_at_ms != 0 && request.method != "GET") {
    return Reply::FromError(
        "AWS_S3_VERSION_AT shows an earlier state of the bucket, which cannot be changed: unset it");
  }
  Credentials keys;
  if (std::string error = credentials_.Get(&keys); !error.empty()) return Reply::FromError(std::move(error));
  http::Request message = {.method = request.method,
                           .url = BuildObjectUrl(settings_, is_virtual_host_, bucket_, request.key),
                           .headers = BuildHeaders(request, settings_, keys),
                           .body = request.body,
                           .tls = {.ca_file = settings_.ca_file},
                           .signature = {"s3", settings_.region, keys.access_key, keys.secret_key},
                           .stall_timeout_s = stall_timeout_.GetSeconds(request.body.size()),
                           .upload_bytes_per_s = access_.upload_mbit_per_s * kBytesPerMbit,
                           .stop_fd = stop_fd_,
                           .on_body = request.on_body,
                           .on_length = request.on_length};
  if (!request.query.empty()) message.url += "?" + request.query;
  if (request.patience == Request::Patience::kLong) message.stall_timeout_s = kLongStallTimeoutS;
  if (request.patience == Request::Patience::kCleanup) {
    message.timeout_ms = kCleanupTimeoutMs;
    message.stop_fd = -1;
  }
  http::Response response = session_.Send(message);
  if (request.patience == Request::Patience::kNormal) stall_timeout_.Update(response);
  return Reply::FromResponse(std::move(response));
}

bool Client::PrepareRetry(const Reply& reply, Backoff* backoff) {
  if (RefusesPathStyle(reply) && !is_virtual_host_ && settings_.addressing == Addressing::kAuto &&
      SupportsVirtualHost(settings_, bucket_)) {
    is_virtual_host_ = true;
    return true;
  }
  if (reply.HasExpiredToken()) credentials_.Invalidate();
  return (reply.IsTransient() || reply.HasExpiredToken()) && backoff->Wait(reply.http.retry_after_s);
}

PlaceStatus Client::DescribeFailure(const Reply& reply) const {
  const PlaceStatus::Code code = reply.Classify();
  // An invalid endpoint is not quoted, because it may hold a password.
  if (!settings_error_.empty()) return {code, "s3://" + bucket_ + ": " + settings_error_};
  const std::string place = "s3://" + bucket_ + " at " + settings_.endpoint + ": ";
  if (reply.IsSuccess())
    return {code, place + "the response is not from an S3-compatible store: check the endpoint"};
  const std::string_view remedy = SuggestRemedy(reply);
  return {code, place + reply.DescribeFailure() + (remedy.empty() ? "" : ": ") + std::string(remedy)};
}

}  // namespace keyway::s3
