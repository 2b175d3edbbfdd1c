// SPDX-License-Identifier: Apache-2.0
//
// The parts of the snapshot commands that concern encryption at rest.
#pragma once

#include <string>

#include "cli/command.h"
#include "cli/context.h"
#include "keyway/keys.h"

namespace keyway::ctl {

// Adds `snapshot decrypt`. `s3_endpoint` is the flag of the command `snapshot`.
void AddDecryptCommand(Command* snapshot, const std::string* s3_endpoint);

// Returns false also if the member at `endpoint` does not tell whether it encrypts its data at rest.
bool IsEncryptedMember(const Context& context, const std::string& endpoint);

// Says on standard error that `file`, which may be "-", has encrypted data in clear text. `remedy` is a sentence.
void WarnOfClearText(const std::string& file, const std::string& remedy);
inline constexpr const char* kClearExportRemedy =
    "Unless it is meant for etcd, delete it, and export with --encrypt.";

// Finds the master keys for `export --encrypt`. Returns an error text if there are none.
std::string GetExportKeys(const kw_keys** out);

// Returns an error text if the member at `endpoint` encrypts its data at rest, so that a backup in clear text needs consent.
// Under the name etcdctl the program only warns, because scripts for etcd expect a plain file.
std::string CheckClearBackup(const Context& context, const std::string& endpoint);

}  // namespace keyway::ctl
