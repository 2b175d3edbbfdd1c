// SPDX-License-Identifier: Apache-2.0
#include "node_certificates.h"

#include <filesystem>
#include <fstream>

#include "keyway/testing/pki.hpp"

namespace keyway::validator {

void WriteNodeCertificates(const std::string& directory) {
  const testing::Certificate authority("keyway-plugin-test");
  const testing::Certificate node("node", &authority);
  std::ofstream(directory + "/ca.pem") << authority.CertificatePem();
  std::ofstream(directory + "/node.pem") << node.CertificatePem();
  std::ofstream(directory + "/node.key") << node.KeyPem();
  std::filesystem::permissions(directory + "/node.key", std::filesystem::perms::owner_read);
}

}  // namespace keyway::validator
