// SPDX-License-Identifier: Apache-2.0
//
// Where a member's own files are: its store, its log, its token and the marks that describe them. They lie directly in the
// data directory, unless that has etcd's layout. Runbooks for etcd copy, move and delete DATA_DIR/member, so keyway-etcd and
// a restore with etcd's flags keep the files there:
//
//   DATA_DIR/member/keyway        Marks this layout.
//   DATA_DIR/member/keyway-stamp  Release 0.8 refuses a directory with this file, unless it finds a store.
//   DATA_DIR/storage, ...         Links into member/. Through them, release 0.8 opens the store, or refuses it as too new.
#pragma once

#include <filesystem>
#include <string>
#include <vector>

#include "absl/status/status.h"

namespace keyway {

inline constexpr char kEtcdLayoutMark[] = "/member/keyway", kOldStampFile[] = "/member/keyway-stamp";

// Returns whether the mark exists, or the links show that it did before member/ was deleted.
bool HasEtcdLayout(const std::string& data_dir);

// Returns the directory of the member's own files. With `prefers_etcd_layout`, that is member/ unless there are files outside.
std::string FindMemberDirectory(const std::string& data_dir, bool prefers_etcd_layout = false);

// The caller of the following functions holds the DirectoryLock.

// It appends new paths to `created`.
absl::Status MarkEtcdLayout(const std::string& data_dir, std::vector<std::filesystem::path>* created);

// Moves the member's files from a marked data directory into member/. It can be repeated after an interruption, and after
// release 0.8 has replaced links by files. A store or a log that is on another disk stays there.
absl::Status MoveIntoMember(const std::string& data_dir);

// Links the files that exist, and removes the other links. A volume without links is no error.
void UpdateLinksIntoMember(const std::string& data_dir);
void RemoveLinksIntoMember(const std::string& data_dir);
bool IsLinkIntoMember(const std::filesystem::path& entry);

}  // namespace keyway
