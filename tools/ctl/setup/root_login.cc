// SPDX-License-Identifier: Apache-2.0
#include "setup/root_login.h"

#include <sys/mman.h>
#include <unistd.h>

#include <cerrno>
#include <system_error>
#include <utility>

namespace keyway::ctl {

RootLogin::RootLogin(Context context, const KeyPair& issuer, const std::string& server_cas)
    : context_(std::move(context)) {
  const KeyPair root =
      IssueCertificate(issuer, {.common_name = "root", .extended_key_usage = "clientAuth", .days = 1});
  context_.flags = {};
  context_.flags.ca_file = MakeFile(server_cas);
  context_.flags.certificate_file = MakeFile(root.certificate);
  context_.flags.key_file = MakeFile(root.key);
}

RootLogin::~RootLogin() {
  for (const int descriptor : descriptors_) close(descriptor);
}

std::string RootLogin::MakeFile(const std::string& contents) {
  const int descriptor = descriptors_.emplace_back(memfd_create("keywayctl-login", MFD_CLOEXEC));
  if (descriptor < 0 ||
      std::cmp_not_equal(write(descriptor, contents.data(), contents.size()), contents.size()))
    throw std::system_error(errno, std::generic_category(), "cannot keep a certificate in memory");
  return "/proc/self/fd/" + std::to_string(descriptor);
}

std::string ListOwnServerCas(const ClusterState& state) {
  std::string pem;
  for (const CaPair& pair : state.cas) pem += pair.client.certificate;
  return pem;
}

}  // namespace keyway::ctl
