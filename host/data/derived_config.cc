// SPDX-License-Identifier: Apache-2.0
#include "host/data/derived_config.h"

#include <cstdlib>
#include <format>

#include "host/common/base_config.h"
#include "host/common/etcd_layout.h"
#include "host/common/installation.h"
#include "host/config/document.h"
#include "host/data/member_directory.h"
#include "keyway/key_source.hpp"
#include "layout/engine_files.h"
#include "layout/work_directories.h"
#include "status/propagate.h"

namespace keyway {
namespace {

namespace fs = std::filesystem;

// An encrypted store has the engine's files in a subdirectory, which an unfinished conversion names differently.
std::string FindEngineOfStore(const fs::path& store) {
  std::string_view engine = layout::FindShippedEngine(store);
  for (const char* const below : {KW_ENCRYPTED_DATA_DIR, entry_names::kEncrypting, entry_names::kDecrypted}) {
    if (engine.empty() && IsEncryptedDirectory(store)) engine = layout::FindShippedEngine(store / below);
  }
  return std::string(engine);
}

// Files do not name a third-party plugin, so that comes from the distribution or from the base file of keyway-etcd. An error
// continues a sentence about the directory.
absl::StatusOr<std::string> DeriveDataSections(const fs::path& member) {
  const auto refuse = [](const std::string& reason) { return absl::FailedPreconditionError(reason); };
  std::error_code code;
  std::string stores;
  for (const auto& entry : fs::directory_iterator(member, code)) {
    const std::string name = entry.path().filename();
    // No node opens the damaged stores that a recovery has replaced.
    if (name.starts_with(std::string("storage") + layout::kRecoveryInfix) ||
        FindEngineOfStore(entry.path()).empty())
      continue;
    stores += (stores.empty() ? "" : " and ") + name;
  }
  if (code) return refuse("cannot be read: " + code.message());
  if (!stores.empty() && stores != "storage") return refuse("holds " + stores);
  if (stores.empty() && (fs::is_empty(member / "storage", code) || code))
    return refuse("holds no store in the subdirectory storage");
  if (!fs::is_directory(member / "log", code)) return refuse("holds storage, but no log");

  const char* const base_file = std::getenv(base_config::kPathVariable);
  base_config::BaseConfig base;
  const absl::Status status =
      base_config::Load(FindInstallationRoot(), base_file == nullptr ? "" : base_file, &base);
  if (!status.ok()) return refuse("cannot be opened: " + std::string(status.message()));
  const std::string shipped = FindEngineOfStore(member / "storage");
  const base_config::Section* const storage = base.Find("storage");
  const std::string configured = storage == nullptr ? "storage-lmdb" : storage->GetPlugin();
  if (shipped.empty() && (configured == "storage-lmdb" || configured == "storage-rocksdb"))
    return refuse("holds no store of a bundled engine, and may belong to a third-party engine");
  const bool uses_base = storage != nullptr && (shipped.empty() || shipped == configured);
  return (uses_base ? base.FormatDataSection("storage", member / "storage")
                    : "[storage]\nplugin = \"" + shipped + "\"\n") +
         base.FormatDataSection("log", member / "log");
}

}  // namespace

absl::StatusOr<std::string> DeriveConfig(const std::string& data_dir, const std::string& key_file) {
  const std::string member = FindMemberDirectory(data_dir);
  MemberDirectory directory(
      {data_dir, member, {{"storage", member + "/storage", ""}, {"log", member + "/log", ""}}});
  KW_RETURN_IF_ERROR(directory.Open(MemberDirectory::Access::kRead));
  const absl::StatusOr<std::string> sections = DeriveDataSections(member);
  if (!sections.ok()) {
    return absl::FailedPreconditionError(
        std::format("{} {}. Specify the member's configuration with --config FILE", data_dir,
                    std::string(sections.status().message())));
  }
  if (directory.IsEncrypted() && key_file.empty()) return ExplainMissingKeyFile(data_dir);
  return "[node]\nname = \"recovered\"\n[cluster.members]\nrecovered = \"http://127.0.0.1:1\"\n" + *sections +
         (directory.IsEncrypted() ? "[encryption]\nkey_file = " + QuoteToml(key_file) + "\n" : "");
}

absl::Status ExplainMissingKeyFile(const std::string& directory) {
  return absl::FailedPreconditionError(
      directory +
      " is encrypted, and no master key was given. Nothing was changed. Add --encryption-key-file FILE");
}

}  // namespace keyway
