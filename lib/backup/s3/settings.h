// SPDX-License-Identifier: Apache-2.0
//
// Resolves the endpoint, region and other connection settings of S3. Options override environment variables, and
// those override the selected AWS profile. Nothing here uses the network.
#pragma once

#include <cstdint>
#include <string>

#include "backup/progress.h"
#include "keyway/http/url.hpp"

namespace keyway {

// The options that the user gave. An empty one is taken from the environment or from the AWS profile.
struct S3Access {
  std::string endpoint;  // "https://s3.example.org:9000"
  std::string region;
  std::string access_key, secret_key;
  std::string ca_file;                 // CA certificates (PEM).
  std::string addressing_style;        // "auto", "path" or "virtual".
  std::string server_side_encryption;  // The value of the header x-amz-server-side-encryption.
  int64_t upload_mbit_per_s = 0;       // 0 means no limit.
  // An RFC 3339 time. If it is set, a versioned bucket is read as it was then. Only keywayctl sets it.
  std::string version_at;
  ProgressCallback on_progress;  // If set, follows the uploads and downloads of more than 8 MiB.
};

namespace s3 {

// Whether the bucket's name goes into the path of a URL or into its host name.
enum class Addressing : uint8_t { kAuto, kPath, kVirtual };

struct Settings {
  std::string endpoint;  // As configured, for messages.
  http::Url url;         // The parsed endpoint.
  bool is_default_endpoint = false;
  std::string region, ca_file;
  Addressing addressing = Addressing::kAuto;
  std::string server_side_encryption;  // Empty if uploads send no such header.
  int attempts_max = 0;
  int64_t version_at_ms = 0;  // It is 0 if the current objects are read.
  std::string sts_endpoint, sts_ca_file;
};

// Returns an error text that names the option or variable at fault.
std::string ResolveSettings(const S3Access& access, const std::string& bucket, Settings* out);

// Returns whether `bucket` can be a part of the endpoint's host name.
bool SupportsVirtualHost(const Settings& settings, const std::string& bucket);
// Returns whether the first request to `bucket` uses a virtual-host URL.
bool PrefersVirtualHost(const Settings& settings, const std::string& bucket);
std::string BuildObjectUrl(const Settings& settings, bool is_virtual_host, const std::string& bucket,
                           const std::string& key);

}  // namespace s3
}  // namespace keyway
