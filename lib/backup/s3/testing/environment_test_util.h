// SPDX-License-Identifier: Apache-2.0
//
// For tests that use the S3 client.
#pragma once

#include <unistd.h>

#include <cstdlib>
#include <string>
#include <vector>

namespace keyway::s3 {

// Removes the user's AWS settings from this process, and points every endpoint at a closed loopback port.
inline void IsolateFromCloud() {
  std::vector<std::string> names;
  for (char** entry = environ; *entry != nullptr; ++entry) {
    const std::string text = *entry;
    if (text.starts_with("AWS_")) names.push_back(text.substr(0, text.find('=')));
  }
  for (const std::string& name : names) unsetenv(name.c_str());
  setenv("AWS_CONFIG_FILE", "/dev/null", 1);
  setenv("AWS_SHARED_CREDENTIALS_FILE", "/dev/null", 1);
  setenv("AWS_ENDPOINT_URL", "http://127.0.0.1:1", 1);
  setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", "http://127.0.0.1:1", 1);
  setenv("AWS_EC2_METADATA_DISABLED", "true", 1);
}

}  // namespace keyway::s3
