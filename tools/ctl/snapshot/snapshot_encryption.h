// SPDX-License-Identifier: Apache-2.0
//
// The parts of the snapshot commands that concern encryption at rest.
#pragma once

#include <string>

#include "absl/status/statusor.h"
#include "cli/command.h"
#include "cli/context.h"
#include "keyway/keys.h"

namespace keyway::ctl {

// Adds `snapshot decrypt`. `s3_endpoint` is the flag of the command `snapshot`.
void AddDecryptCommand(Command* snapshot, const std::string* s3_endpoint, const Context* context);

// Adds --allow-clear-text, which every command needs before it writes encrypted data in clear text.
void AddClearTextFlag(Command* command, bool* allows);

// Returns whether the member at `endpoint` encrypts its data at rest. etcd never does. Fails if the member does not tell.
absl::StatusOr<bool> QueryEncryption(const Context& context, const std::string& endpoint);

// Succeeds only if `encrypts`, the result of QueryEncryption(), is false. `output` names what would be in clear text.
absl::Status CheckSourceIsClear(const absl::StatusOr<bool>& encrypts, const std::string& source,
                                const std::string& output);

// Like CheckSourceIsClear(), for data that is written to the member at `endpoint`. It also succeeds if that member encrypts.
absl::Status CheckCopyStaysEncrypted(const absl::StatusOr<bool>& encrypts, const std::string& source,
                                     const Context& context, const std::string& endpoint);

// Finds the master keys for `export --encrypt`. Returns an error text if there are none.
std::string GetExportKeys(const kw_keys** out);

}  // namespace keyway::ctl
