// SPDX-License-Identifier: Apache-2.0
//
// snapshot restore and import: a new data directory out of backups, or out of an etcd's database. All of
// it is read and checked first, except that the checksum of one large file is computed while the data is written. The
// last item, which makes the data usable, waits for that checksum.
// The kernel writes the directory: host/offline/state_import.h has what it is told.
#include "offline/restore.h"

#include <endian.h>
#include <sys/prctl.h>

#include <algorithm>
#include <csignal>
#include <cstdlib>
#include <filesystem>
#include <map>
#include <memory>
#include <set>
#include <sstream>

#include "absl/strings/str_cat.h"
#include "backup/read/backup_search.h"
#include "host/common/base_config.h"
#include "host/common/directory_swap.h"
#include "commands.h"
#include "etcd/auth.pb.h"
#include "cli/etcd_names.h"
#include "host/common/installation.h"
#include "host/common/member_summary.h"
#include "host/common/record_limit.h"
#include "host/common/restore_request.h"
#include "output/json.h"
#include "keyway/etcd_file.hpp"
#include "keyway/etcd_wal.hpp"
#include "keyway/features.h"
#include "keyway/replay_gates.h"
#include "keyway/key_source.hpp"
#include "keyway/migration.h"
#include "keyway/replace_file.hpp"
#include "offline/keywayd.h"
#include "offline/master_keys.h"
#include "output/output.h"
#include "backup/read/point_in_time.h"
#include "output/progress.h"
#include "backup/read/remote_backup.h"
#include "backup/read/restore_records.h"
#include "offline/early_restore_mark.h"
#include "offline/prefix_restore.h"
#include "offline/restore_place.h"
#include "offline/restore_quota.h"
#include "offline/restore_report.h"
#include "offline/restore_revisions.h"
#include "snapshot/snapshot_encryption.h"

namespace keyway::ctl {
namespace {

namespace fs = std::filesystem;

// Leases come from the end of a backup. One that ended between a revision and that has no owner any more, but its keys were
// there: they would stay for good. So it lives on for as long as an etcd client's session does unless told otherwise: who
// should live after all has the time to renew it, and locks of the dead are free soon after the start.
constexpr uint64_t kEndedLeaseTtlS = 60;

// The launcher sets this variable when it adopts etcd's data. It has the last numbers of the head, separated by spaces.
// The standard input then has the last items for keywayd, including the end, so an incomplete input fails the import.
const char* GetAdoptedIds() { return std::getenv("KEYWAY_INTERNAL_ADOPTED_IDS"); }

// A node sets this variable when it runs the restore for [cluster] restore_from.
bool IsAutomaticRestore() { return std::getenv("KEYWAY_INTERNAL_RESTORE_INCARNATIONS") != nullptr; }

constexpr uint64_t kProgressStepBytes = 1 << 20;
constexpr size_t kVarintBytesMax = 10;

// Returns the end of the varint.
char* WriteVarint(char* at, uint64_t number) {
  for (; number >= 0x80; number >>= 7) *at++ = static_cast<char>(number | 0x80);
  *at++ = static_cast<char>(number);
  return at;
}

class Item {
 public:
  explicit Item(char kind) : bytes_(1, kind) {}
  Item& Number(uint64_t number) {
    char varint[kVarintBytesMax];
    bytes_.append(varint, WriteVarint(varint, number));
    return *this;
  }
  Item& Bytes(std::string_view bytes) {
    Number(bytes.size());
    bytes_ += bytes;
    return *this;
  }
  const std::string& bytes() const { return bytes_; }

 private:
  std::string bytes_;
};

// What the kernel is told.
class Sender {
 public:
  Sender(Keywayd* keywayd, const PrefixCopy* maybe_copy, ProgressCallback on_progress)
      : keywayd_(keywayd), maybe_copy_(maybe_copy), on_progress_(std::move(on_progress)) {}

  // Returns an error text if the records cannot be read or verified. keywayd then discards what it has received.
  std::string SendAll(BackupState* state, RestoreRecords* records, const RestoreFlags& flags) {
    SendHead(*state, flags);
    if (maybe_copy_ != nullptr) SendOrigin();
    SendLeases(state);
    SendUsers(*state);
    if (flags.marks_as_copy) Send(Item('r').Bytes(migration::kCopyRole).Number(0));
    SendRules(*state);
    uint64_t sent_bytes = 0, reported_bytes = 0;
    const uint64_t total_bytes = records->CountBytes();
    std::string error = records->Visit([&](const BackupRecord& record) {
      SendRecord(record);
      sent_bytes += record.value.size();
      if (sent_bytes - reported_bytes < kProgressStepBytes) return;
      reported_bytes = sent_bytes;
      on_progress_("restoring", sent_bytes, total_bytes);
    });
    if (error.empty()) error = state->FinishChecksum();
    on_progress_("restoring", sent_bytes, sent_bytes);
    if (error.empty() && GetAdoptedIds() != nullptr) error = ForwardInput();
    if (error.empty() && GetAdoptedIds() == nullptr) Send(Item('e'));
    if (!error.empty()) Send(Item(restore_request::kCancelItem));
    keywayd_->Flush();
    return error;
  }

  // Tells keywayd whether to install the new store.
  void SendVerdict(bool installs) {
    Send(Item(installs ? restore_request::kInstallItem : restore_request::kCancelItem));
    keywayd_->Flush();
  }

 private:
  // Sends an item that consists of two parts. If keywayd has stopped reading, its output gives the reason.
  void SendParts(std::string_view front, std::string_view back) {
    const uint32_t size = htole32(static_cast<uint32_t>(front.size() + back.size()));
    is_reading_ = is_reading_ && keywayd_->Write({reinterpret_cast<const char*>(&size), sizeof size}) &&
                  keywayd_->Write(front) && keywayd_->Write(back);
  }
  void Send(const Item& item) { SendParts(item.bytes(), ""); }
  // Returns an error text.
  std::string ForwardInput() {
    char buffer[BUFSIZ];
    while (const size_t size = std::fread(buffer, 1, sizeof buffer, stdin))
      is_reading_ = is_reading_ && keywayd_->Write({buffer, size});
    return std::ferror(stdin) != 0 ? "cannot read the entries of etcd's WAL from the launcher" : "";
  }
  // This avoids Item, which would allocate and copy for each record.
  void SendRecord(const BackupRecord& record) {
    const std::string_view bytes = record.is_tombstone ? record.key : record.value;
    char front[1 + 3 * kVarintBytesMax] = {record.is_tombstone ? 't' : 'k'};
    char* end = WriteVarint(front + 1, static_cast<uint64_t>(record.revision));
    end = WriteVarint(WriteVarint(end, record.sub), bytes.size());
    SendParts({front, static_cast<size_t>(end - front)}, bytes);
  }
  void SendHead(const BackupState& state, const RestoreFlags& flags) {
    const auto revision = static_cast<uint64_t>(state.revision() + flags.bump);
    const int64_t compacted = state.compact_revision();
    bool is_enabled = false;
    uint64_t auth_revision = 0;
    state.Visit("auth", [&](std::string_view key, std::string_view value) {
      if (key == "authEnabled") is_enabled = value == "\1";
      if (key != "authRevision") return;
      for (const char byte : value) auth_revision = auth_revision << 8 | static_cast<uint8_t>(byte);
    });
    // Two clusters that are restored differently are not the same one.
    Item name('n');
    name.Bytes(state.ComputeId()).Number(revision).Number(flags.marks_compacted ? 1 : 0);
    const char* const adopted_ids = GetAdoptedIds();
    // An adoption keeps etcd's IDs, so both releases that can meet in it must begin at the same version.
    uint64_t cluster_version = adopted_ids != nullptr ? kClusterVersionFloor : state.cluster_version();
    if (maybe_copy_ != nullptr) {
      for (const std::string& prefix : std::set(flags.prefix_copy.prefixes.begin(), flags.prefix_copy.prefixes.end()))
        name.Bytes(prefix);
      // The copy needs a record of its history from the start, whatever the source had.
      cluster_version = std::max<uint64_t>(cluster_version, std::to_underlying(ReplayGate::kHistoryRecord));
    }
    Item head('h');
    head.Bytes(name.bytes())
        .Number(revision)
        .Number(flags.marks_compacted ? revision : static_cast<uint64_t>(compacted))
        .Number(is_enabled ? 1 : 0)
        .Number(auth_revision)
        .Number(cluster_version)
        .Number(static_cast<uint64_t>(state.revision()));
    std::istringstream numbers(adopted_ids != nullptr ? adopted_ids : "");
    for (uint64_t number = 0; numbers >> number;) head.Number(number);
    Send(head);
  }
  void SendOrigin() {
    Item origin('o');
    origin.Number(maybe_copy_->source_ids.size());
    for (const uint64_t id : maybe_copy_->source_ids) origin.Number(id);
    Send(origin);
  }
  void SendLeases(BackupState* state) {
    std::set<uint64_t> missing;  // At its end, a file has the leases of all its keys.
    if (maybe_copy_ != nullptr) {
      missing = maybe_copy_->leases;
    } else if (state->revision() != state->last_file().summary().end()) {
      missing = state->GetKeys().ListLeases();
    }
    state->Visit("lease", [&](std::string_view, std::string_view value) {
      uint64_t fields[4] = {};
      VisitFields(value, [&](uint32_t field, uint64_t number, std::string_view) {
        if (field < 4) fields[field] = number;
      });
      if (migration::IsOwnLease(static_cast<int64_t>(fields[1]))) return;
      if (maybe_copy_ != nullptr && !maybe_copy_->leases.contains(fields[1])) return;
      Send(Item('l').Number(fields[1]).Number(fields[2]).Number(std::min(fields[2], fields[3])));
      missing.erase(fields[1]);
    });
    for (const uint64_t id : missing) Send(Item('l').Number(id).Number(kEndedLeaseTtlS).Number(0));
  }
  void SendUsers(const BackupState& state) {
    state.Visit("authUsers", [&](std::string_view, std::string_view value) {
      authpb::User user;
      (void)user.ParseFromArray(value.data(), static_cast<int>(value.size()));
      Item item('u');
      item.Bytes(user.name()).Bytes(user.password()).Number(user.options().no_password() ? 1 : 0);
      item.Number(static_cast<uint64_t>(user.roles_size()));
      for (const std::string& role : user.roles()) item.Bytes(role);
      Send(item);
    });
    state.Visit("authRoles", [&](std::string_view, std::string_view value) {
      authpb::Role role;
      (void)role.ParseFromArray(value.data(), static_cast<int>(value.size()));
      if (role.name().starts_with(migration::kRolePrefix)) return;
      Item item('r');
      item.Bytes(role.name()).Number(static_cast<uint64_t>(role.keypermission_size()));
      for (const authpb::Permission& one : role.keypermission()) {
        item.Number(static_cast<uint64_t>(one.permtype())).Bytes(one.key()).Bytes(one.range_end());
      }
      Send(item);
    });
  }
  void SendRules(const BackupState& state) {
    VisitRestoredRules(state, maybe_copy_, [this](uint32_t kind, std::string_view name, std::string_view value) {
      Send(Item('c').Number(kind).Bytes(name).Bytes(value));
    });
  }

  Keywayd* const keywayd_;
  const PrefixCopy* const maybe_copy_;
  const ProgressCallback on_progress_;
  bool is_reading_ = true;
};

// Whether the database of an etcd's directory has all that its log has. An etcd writes its database later: after a crash, what
// it acknowledged last is in the log only. Returns an error text.
std::string CheckLog(const BackupFile& file) {
  std::error_code code;
  const fs::path folder = fs::absolute(file.path(), code).parent_path();
  const fs::path directory = folder.parent_path() / "wal";
  const bool is_of_member = !file.has_checksum() && folder.filename() == "snap" &&
                            (fs::path(file.path()).filename() == "db" || fs::exists(directory, code));
  if (!is_of_member) return "";  // A backup.
  uint64_t applied = 0;
  bool is_exact =
      false;  // Before 3.5, which first wrote a term, `applied` was that of the last change of a key.
  file.Visit("meta", [&](std::string_view key, std::string_view value) {
    is_exact = is_exact || key == "term";
    if (key != "consistent_index") return;
    for (const char byte : value) applied = applied << 8 | static_cast<uint8_t>(byte);
  });
  const std::string advice =
      ". Start that etcd again and stop it cleanly, or back it up with `snapshot save`; --skip-log-check "
      "imports the database as it is";
  EtcdWal wal;
  if (const std::string error = ReadEtcdWal(directory, &wal); !error.empty()) return error + advice;
  if (!wal.torn_record.empty()) return wal.torn_record + advice;
  const uint64_t last = wal.last.index;
  if (last <= applied) return "";
  if (!is_exact && applied != 0) {
    std::fprintf(stderr, "Note: the latest writes are missing if this etcd was not stopped cleanly%s\n",
                 advice.substr(0, advice.find(';')).c_str());
    return "";
  }
  return file.path() + " lacks the latest writes: it ends at entry " + std::to_string(applied) +
         ", but the WAL ends at entry " + std::to_string(last) + advice;
}

// Reads the same base as keyway-etcd, so that it can start the restored member. Returns an error text.
std::string LoadBase(const RestoreFlags& flags, base_config::BaseConfig* base) {
  const char* const variable = std::getenv(base_config::kPathVariable);
  const std::string file = flags.base_file.empty() && variable != nullptr ? variable : flags.base_file;
  return MessageOf(base_config::Load(FindInstallationRoot(), file, base));
}

// Takes the member's name, directory, cluster and token from the base file where no flag gives them, as keyway-etcd does.
// Returns an error text.
std::string AdoptBase(RestoreFlags* flags) {
  if (!flags->config_file.empty()) return "";
  base_config::BaseConfig base;
  if (std::string error = LoadBase(*flags, &base); !error.empty()) return error;
  const auto adopt = [&base](std::string* flag, const char* name, const char* key) {
    if (flag->empty() && base.Find(name) != nullptr) *flag = base.Find(name)->GetText(key);
  };
  adopt(&flags->name, "node", "name");
  adopt(&flags->data_directory, "node", "data_dir");
  adopt(&flags->token, "cluster", "token");
  const base_config::Section* const members = base.Find("cluster.members");
  if (members == nullptr || !flags->cluster.empty()) return "";
  for (const base_config::Option& member : members->options) {
    for (const std::string& url : member.texts) {
      flags->cluster.append(flags->cluster.empty() ? "" : ",").append(member.name + "=" + url);
    }
  }
  return "";
}

// Returns the section [storage] or [log] of the base. A `directory` that is not empty replaces the base's.
std::string FormatDataSection(const base_config::BaseConfig& base, const std::string& name,
                              const std::string& directory) {
  std::string text = "[" + name + "]\n";
  if (!directory.empty()) text += "dir = " + Json(directory).dump() + "\n";
  const base_config::Section* const section = base.Find(name);
  if (section == nullptr) return text;
  for (const base_config::Option& option : section->options) {
    if (option.key != "dir" || directory.empty()) text += option.key + " = " + option.literal + "\n";
  }
  return text;
}

// The configuration that the flags of etcdutl stand for. An error text, or nothing and `out`.
std::string ConfigOf(const RestoreFlags& flags, std::string* out) {
  std::map<std::string, std::vector<std::string>> members;
  const auto given = [](const std::string& text, const char* standard) {
    return text.empty() ? standard : text;
  };
  for (const std::string& member : SplitCommas(given(flags.cluster, "default=http://localhost:2380"))) {
    const size_t equals = member.find('=');
    if (equals == std::string::npos) return "--initial-cluster: \"" + member + "\" is not NAME=URL";
    members[member.substr(0, equals)].push_back(member.substr(equals + 1));
  }
  const std::string name = given(flags.name, "default");
  if (!members.contains(name)) return "--initial-cluster has no member \"" + name + "\": add it, or correct --name";
  const std::vector<std::string> urls = SplitCommas(flags.peer_urls);
  if (!urls.empty() && std::set(urls.begin(), urls.end()) != std::set(members[name].begin(), members[name].end())) {
    return "--initial-advertise-peer-urls has " + flags.peer_urls +
           ", which differs from the URLs in --initial-cluster for \"" + name + "\"";
  }
  *out = "[node]\nname = " + Json(name).dump() + "\ndata_dir = " + Json(flags.data_directory).dump() +
         "\n[cluster]\ntoken = " + Json(given(flags.token, "keyway-cluster")).dump() +
         "\n[cluster.members]\n";
  for (const auto& [name, urls] : members) *out += Json(name).dump() + " = " + Json(urls).dump() + "\n";
  base_config::BaseConfig base;
  if (std::string error = LoadBase(flags, &base); !error.empty()) return error;
  *out += FormatDataSection(base, "storage", "") + FormatDataSection(base, "log", flags.log_directory);
  // This section permits https:// peer URLs. A restore does not load its plugin, and so needs no certificates.
  *out += "[[auth]]\nplugin = \"auth-mtls\"\n";
  return AppendEncryptionSection(out);
}

// Runbooks for etcd move only member/ out of a restored directory. With this stamp in it, keyway-etcd refuses the result
// instead of serving the old data or an empty store. See tools/etcd/data_dir.h.
void WriteMemberStamp(const fs::path& data_directory) {
  std::error_code ignored;
  if (fs::create_directory(data_directory / "member", ignored))
    fs::permissions(data_directory / "member", fs::perms::owner_all, ignored);
  const std::string path = data_directory / "member/keyway-stamp";
  if (!ReplaceFile(path,
                   "restored\nKeyway keeps its data in the parent directory. Move that directory whole.\n")) {
    std::fprintf(stderr, "Warning: cannot write %s. The restored data is complete.\n", path.c_str());
  }
}

// Lets keywayd check what only it can know, such as the plugins that are linked into it. It prints the faults itself, and
// `is_valid` receives its verdict. Returns an error text.
std::string CheckWithServer(const RestoreFlags& flags, bool* is_valid) {
  std::vector<std::string> words = {"--restore", "--check-config", "--config", flags.config_file};
  if (!flags.data_directory.empty()) words.insert(words.end(), {"--data-dir", flags.data_directory});
  Keywayd check;
  std::string error = check.Start(words);
  *is_valid = error.empty() && check.Succeeds();
  return error;
}

// Returns the size of the records, or an upper bound that fits on the disk. The exact size takes another pass.
uint64_t CountRestoredBytes(RestoreRecords* records, const std::string& store) {
  if (records->CountBytes() <= MeasureFreeBytes(store)) return records->CountBytes();
  uint64_t bytes = 0;
  (void)records->Visit([&bytes](const BackupRecord& record) { bytes += record.value.size(); });
  return bytes;
}

// Returns the number in keywayd's line `name`, or 0.
int64_t ReadSaidNumber(const Keywayd::Said& said, const std::string& name) {
  const auto found = said.find(name);
  return found == said.end() ? 0 : std::strtoll(Joined(found->second).c_str(), nullptr, 10);
}

// Waits until the new store is written, and lets keywayd install it if it fits. Returns an error text.
std::string ConfirmStore(const RestoreQuota& quota, RestoreRecords* records, Sender* sender, Keywayd* keywayd,
                         Keywayd::Said* said) {
  if (std::string error = keywayd->ReadUntil("staged", said); !error.empty()) return error;
  const absl::Status fit = quota.CheckStore(static_cast<uint64_t>(ReadSaidNumber(*said, "store_bytes")), records);
  sender->SendVerdict(fit.ok());
  if (!fit.ok()) (void)keywayd->ReadUntil("done", said);  // It reports the cancellation after deleting the new files.
  return MessageOf(fit);
}

// `said` receives the new cluster's ID and voters.
std::string Restore(BackupState* state, const RestoreFlags& flags, const PrefixCopy* maybe_copy,
                    const RestoreQuota& quota, const ProgressCallback& on_progress,
                    std::optional<EarlyRestoreMark>* mark, Keywayd::Said* said) {
  std::string text, store, error = StorePath(flags, &store);
  if (error.empty() && flags.config_file.empty()) error = ConfigOf(flags, &text);
  if (error.empty()) error = CheckState(flags);
  RestoreRecords records(state, maybe_copy);
  on_progress("preparing", 0, 0);
  if (error.empty()) error = records.Prepare(store);
  if (!error.empty()) return error;
  mark->reset();  // keywayd writes its own, and removes it with the directories that it has created if it fails.
  const absl::StatusOr<MemberDirectories> directories = FindMemberDirectories(flags);
  error = directories.ok() ? TakePlace(store, *directories, flags) : MessageOf(directories.status());
  if (!error.empty()) return error;
  std::signal(SIGPIPE, SIG_IGN);  // It says why it ends.
  DeleteAbandonedDownloads(store);
  const bool checks_quota = GetAdoptedIds() == nullptr;  // The launcher checks an adoption itself.
  // The member's record of its revisions lags after a crash, so the default bump must pass it by a margin.
  const int64_t margin = flags.is_bump_default ? kRevisionBumpDefault / 100 : 0;
  const int64_t bumped_revision = flags.bump == 0 || RunsAsEtcdTool() ? 0 : state->revision() + flags.bump - margin;
  Keywayd keywayd({absl::StrCat(restore_request::kReplaceVariable, "=", flags.replaces_data ? 1 : 0),
                   absl::StrCat(restore_request::kConfirmVariable, "=", checks_quota ? 1 : 0),
                   absl::StrCat(restore_request::kBumpedRevisionVariable, "=", bumped_revision),
                   absl::StrCat(restore_request::kBytesVariable, "=", CountRestoredBytes(&records, store))});
  std::vector<std::string> words = {"--restore", "--log-level", "error"};
  if (flags.config_file.empty()) {
    error = keywayd.StartWith(text, words);
  } else {
    if (!flags.data_directory.empty()) words.insert(words.end(), {"--data-dir", flags.data_directory});
    words.insert(words.end(), {"--config", flags.config_file});
    error = keywayd.Start(words);
  }
  Sender sender(&keywayd, maybe_copy, on_progress);
  if (error.empty()) error = sender.SendAll(state, &records, flags);
  if (error.empty() && checks_quota) error = ConfirmStore(quota, &records, &sender, &keywayd, said);
  if (error.empty()) error = keywayd.ReadUntil("done", said);
  if (const int64_t used = ReadSaidNumber(*said, "used_revision"); used != 0)
    return ExplainUsedRevisions(state->revision(), flags.bump, used);
  if (error.empty() && flags.replaces_data) ReportKeptData(*directories, (*said)["kept"]);
  return error;
}

// Adds the members of the new cluster, so that a restore does not pass over their own backups.
RestoreTarget AddMembers(const RestoreFlags& flags) {
  RestoreTarget target = flags.target;
  for (const std::string& peer : ListRestoredPeers(flags)) target.members.insert({peer, peer.substr(0, peer.find('='))});
  return target;
}

// Returns an error text if a flag that chooses among the backups of a folder is given with files.
std::string CheckNeedsNoFolder(const RestoreFlags& flags) {
  const RestoreTarget& target = flags.target;
  if (!target.time_ms && target.cluster == 0 && target.histories.empty()) return "";
  const std::string& first = flags.files.front();
  std::error_code code;
  if (!ParseS3Url(first) && !fs::exists(fs::status(first, code))) {
    const std::string cause = code.message();
    return "cannot read " + fs::absolute(first, code).string() + ": " + cause;
  }
  const char* const id_flag = target.cluster != 0 ? "--cluster-id" : "--history";
  return std::string(target.time_ms ? "--time" : id_flag) +
         " needs one folder of backups, such as the [backup] destination, but " +
         (flags.files.size() == 1 ? first + " is not a folder" : "several paths were given");
}

// Returns the error of the real restore for a record that is too large. Segments come from Keyway, and hold none.
std::string CheckRecordSizes(const BackupState& state) {
  const int64_t files_end = std::min(state.revision(), state.last_file().summary().end());
  absl::Status status;
  const absl::Status read = state.ReadRecords(0, files_end, [&status](const BackupRecord& record) {
    status.Update(CheckImportedSize("key", record.key, record.value.size()));
  });
  if (!read.ok()) return MessageOf(read);
  if (status.ok() || state.cluster_version() == kClusterVersionOldest) return MessageOf(status);
  std::fprintf(stderr, "Warning: the backup restores, but %s.\n", MessageOf(status).c_str());
  return "";
}

// Returns an error text if the restore would decrypt the backup without --allow-clear-text.
std::string CheckStaysEncrypted(const RestoreFlags& flags, const BackupState& state) {
  // Without --config, the keys that open the backup also encrypt the new directory.
  if (flags.allows_clear_text || !state.is_encrypted() || EncryptsRestoredData(flags, /*has_key_file=*/true)) return "";
  return "the backup is encrypted, but " + (flags.config_file.empty() ? "the base file" : flags.config_file) +
         " does not turn on [encryption], so the restored data would be in clear text. Turn it on, or add "
         "--allow-clear-text";
}

// Checks the member's settings without touching its directory, which may still be in use.
int RunDryRestore(const Context& context, const RestoreFlags& flags, const PrefixCopy* maybe_copy,
                  const RestoreQuota& quota, FoundBackup* found) {
  std::string text, error = flags.config_file.empty() ? ConfigOf(flags, &text) : StorePath(flags, &text);
  bool is_valid = true;
  if (error.empty() && !flags.config_file.empty()) error = CheckWithServer(flags, &is_valid);
  if (error.empty() && maybe_copy == nullptr) error = CheckRecordSizes(*found->state);
  if (!error.empty()) return Fail(kError, error);
  if (!is_valid) {
    std::fprintf(stderr, "Warning: correct the errors in %s before the real restore.\n", flags.config_file.c_str());
  }
  for (const std::string& fault : {CheckState(flags), CheckStaysEncrypted(flags, *found->state)}) {
    if (!fault.empty()) std::fprintf(stderr, "Warning: for the real restore, %s.\n", fault.c_str());
  }
  quota.WarnOfLargeRecords(*found->state, maybe_copy);
  ReportDryRun(context, flags, maybe_copy, found);
  if (!IsAutomaticRestore()) return kOk;
  return Fail(kBadArguments, "nothing was restored, because [cluster] restore_flags has --dry-run. Remove that flag");
}

// Completes the flags. Returns an error text.
std::string CheckRestoreFlags(RestoreFlags* flags) {
  std::string fault = CheckPlaceFlags(*flags);
  if (fault.empty()) fault = MessageOf(CompletePrefixFlags(flags));
  if (fault.empty() && (flags->bump < 0 || (flags->bump != 0) != flags->marks_compacted))
    return "--bump-revision needs a positive value and must be used together with --mark-compacted";
  if (fault.empty() && flags->is_time_an_age && !flags->is_dry_run && IsRestoredByEachMember(*flags)) {
    return "an age in --time means another time on each member, which would create separate clusters. Give every "
           "member --time " + FormatPointInTime(flags->target.time_ms.value_or(0));
  }
  return fault;
}

// The result is empty without --prefix. The process must have one thread.
absl::StatusOr<PrefixTarget> InspectPrefixTarget(const Context& context, const RestoreFlags& flags,
                                                 const base_config::BaseConfig& base) {
  if (flags.prefix_copy.prefixes.empty()) return PrefixTarget();
  return ReadPrefixTarget(flags, base, ChooseFolderTimeout(context));
}

BackupOptions MakeBackupOptions(const RestoreFlags& flags, BackupFile::Checksum checksum, const std::string& store,
                                const ProgressCallback& on_progress) {
  return {.checksum = flags.skips_checksum ? BackupFile::Checksum::kIgnored : checksum,
          .s3_endpoint = flags.s3_endpoint,
          .download_directory = store,
          .on_progress = on_progress,
          .defers_checksum = !flags.is_dry_run && !flags.replaces_data,
          .counts_keys = true,
          .may_omit_keys = !flags.is_dry_run || !flags.prefix_copy.prefixes.empty(),
          .needed_prefixes = flags.prefix_copy.prefixes};
}

}  // namespace

std::vector<std::string> ListRestoredPeers(const RestoreFlags& flags) {
  if (flags.config_file.empty()) return SplitCommas(flags.cluster);
  const auto member = ReadMemberSummary(flags.config_file, flags.data_directory);
  return member.ok() ? member->peers : std::vector<std::string>();
}

bool IsRestoredByEachMember(const RestoreFlags& flags) {
  std::set<std::string> names;
  for (const std::string& peer : ListRestoredPeers(flags)) names.insert(peer.substr(0, peer.find('=')));
  return names.size() > 1 && !IsAutomaticRestore();
}

void VisitRestoredRules(const BackupState& state, const PrefixCopy* maybe_copy,
                        const std::function<void(uint32_t kind, std::string_view name, std::string_view value)>& visit) {
  if (maybe_copy == nullptr) return state.VisitRules(visit);
  for (const PrefixCopy::Rule& rule : maybe_copy->rules) {
    if (rule.is_kept) visit(rule.kind, rule.name, rule.value);
  }
}

bool EncryptsRestoredData(const RestoreFlags& flags, bool has_key_file) {
  // A file that cannot be read fails the restore later, with its own error.
  if (!flags.config_file.empty()) {
    const auto member = ReadMemberSummary(flags.config_file, flags.data_directory);
    return !member.ok() || member->encrypts_data;
  }
  base_config::BaseConfig base;
  if (!LoadBase(flags, &base).empty()) return true;
  const base_config::Section* const encryption = base.Find("encryption");
  return encryption == nullptr ? has_key_file : encryption->GetText("mode") != "decrypt";
}

std::string ChooseKeys(const RestoreFlags& flags) {
  UseKeysOfConfig(flags.config_file);
  if (!flags.config_file.empty()) return "";
  base_config::BaseConfig base;
  std::string error = LoadBase(flags, &base);
  if (const base_config::Section* const encryption = base.Find("encryption")) UseKeysOfSection(*encryption);
  return error;
}

std::string CheckPlaceFlags(const RestoreFlags& flags) {
  if (flags.data_directory.empty() && flags.config_file.empty()) {
    return "specify --config, or --data-dir with --name and --initial-cluster";
  }
  if (!flags.config_file.empty() && !flags.WithoutConfig().empty()) {
    return "--config cannot be combined with --name, --initial-cluster, --initial-cluster-token, "
           "--initial-advertise-peer-urls, --wal-dir or --base-config";
  }
  return "";
}

std::string StorePath(const RestoreFlags& flags, std::string* out) {
  *out = flags.data_directory + "/storage";
  if (flags.config_file.empty()) {
    base_config::BaseConfig base;
    std::string error = LoadBase(flags, &base);
    const base_config::Section* const storage = base.Find("storage");
    if (storage != nullptr && !storage->GetText("dir").empty()) *out = storage->GetText("dir");
    return error;
  }
  const auto member = ReadMemberSummary(flags.config_file, flags.data_directory);
  if (member.ok()) *out = member->store_dir.empty() ? member->data_dir : member->store_dir;
  return MessageOf(member.status());
}

std::string FindLogPath(const RestoreFlags& flags, std::string* out) {
  base_config::BaseConfig base;
  std::string error = LoadBase(flags, &base);
  const base_config::Section* const log = base.Find("log");
  *out = flags.log_directory.empty() && log != nullptr ? log->GetText("dir") : flags.log_directory;
  if (out->empty()) *out = flags.data_directory + "/log";
  return error;
}

std::string CheckState(const RestoreFlags& flags) {
  if (flags.config_file.empty()) return "";
  const auto member = ReadMemberSummary(flags.config_file, flags.data_directory);
  if (!member.ok() || member->member_count < 2 || !member->is_state_new) return MessageOf(member.status());
  return "write [cluster] state = \"existing\" into " + flags.config_file +
         " and into the configuration of every other member first. With \"new\", members without data "
         "would " +
         "bootstrap a separate, empty cluster";
}

int RunRestore(const Context& context, RestoreFlags flags, BackupFile::Checksum checksum) {
  // A restore for [cluster] restore_from or an adoption ends with its node, or it would disturb the next attempt.
  const bool is_of_node = IsAutomaticRestore() || GetAdoptedIds() != nullptr;
  if (is_of_node) ::prctl(PR_SET_PDEATHSIG, SIGKILL);
  if (const std::string fault = CheckRestoreFlags(&flags); !fault.empty()) return Fail(kBadArguments, fault);
  // What comes from a bucket is put beside the new data, where there has to be room for as much.
  std::string store, error;
  if (!flags.is_dry_run && std::any_of(flags.files.begin(), flags.files.end(), ParseS3Url)) {
    error = StorePath(flags, &store);
  }
  base_config::BaseConfig base;
  if (error.empty() && flags.config_file.empty()) error = LoadBase(flags, &base);
  if (error.empty()) error = ChooseKeys(flags);
  if (!error.empty()) return Fail(kError, error);
  std::optional<EarlyRestoreMark> mark;
  if (!is_of_node && !flags.is_dry_run) {
    if (const auto directories = FindMemberDirectories(flags); directories.ok()) mark.emplace(*directories);
  }
  // The progress and the checksum have threads of their own, so the queries come first.
  const KnownRevisions known = flags.bump != 0 ? QueryOtherFolders(context, flags) : KnownRevisions();
  const absl::StatusOr<PrefixTarget> prefix_target = InspectPrefixTarget(context, flags, base);
  if (!prefix_target.ok()) return Fail(kError, MessageOf(prefix_target.status()));
  Progress progress;
  ProgressCallback on_progress = progress.MakeCallback();
  // The launcher logs the progress of an adoption itself, and takes this output for the cause of a failure.
  if (GetAdoptedIds() != nullptr) on_progress = [](std::string_view, uint64_t, uint64_t) {};
  FoundBackup found;
  const BackupOptions options = MakeBackupOptions(flags, checksum, store, on_progress);
  error = MessageOf(FindBackup(flags.files, AddMembers(flags), options, &found));
  // A damaged file explains any other failure.
  const auto fail = [&](int code) {
    const std::string damage = found.state == nullptr ? "" : found.state->FinishChecksum();
    progress.Hide();
    return Fail(RunsAsEtcdTool() ? kError : damage.empty() ? code : kInvalidInput, damage.empty() ? error : damage);
  };
  progress.Hide();
  if (const std::string misuse = found.is_folder ? "" : CheckNeedsNoFolder(flags); !misuse.empty()) error = misuse;
  if (error.empty() && !flags.skips_log) error = CheckLog(found.state->last_file());
  if (error.empty() && !flags.is_dry_run) error = CheckStaysEncrypted(flags, *found.state);
  if (error.empty() && flags.bump != 0) error = MessageOf(ChooseBump(context, known, &found, &flags));
  absl::StatusOr<PrefixCopy> copy;
  if (error.empty() && !flags.prefix_copy.prefixes.empty()) {
    copy = PlanPrefixRestore(flags, *prefix_target, &found);
    error = MessageOf(copy.status());
  }
  if (!error.empty()) return fail(kInvalidInput);
  const PrefixCopy* const maybe_copy = copy.ok() ? &*copy : nullptr;
  if (maybe_copy == nullptr) NoteClosedPrefixes(&found);
  progress.Hide();  // Reading the manual backups may have shown it again.
  found.PrintNotes();
  const RestoreQuota quota(flags, base, *found.state, maybe_copy);
  if (flags.is_dry_run) return RunDryRestore(context, flags, maybe_copy, quota, &found);
  Keywayd::Said said;
  error = Restore(found.state.get(), flags, maybe_copy, quota, on_progress, &mark, &said);
  if (!error.empty()) return fail(kError);
  progress.Hide();
  if (flags.is_quiet) return kOk;
  if (flags.config_file.empty()) WriteMemberStamp(flags.data_directory);
  ReportRestore(context, flags, maybe_copy, found, std::move(said));
  return kOk;
}

void AddPlaceFlags(Command* command, RestoreFlags* flags) {
  command->Add("config", &flags->config_file, "The member's configuration file.")
      ->Add("data-dir", &flags->data_directory,
            "The data directory to create. It must be empty or missing. The default comes from --config; "
            "without that, `snapshot restore` uses NAME.etcd.")
      ->Add("base-config", &flags->base_file,
            "The base file of keyway-etcd, if there is no --config. Its member, engine, log and encryption apply. The "
            "default is ETCD_BASE_CONFIG.")
      ->Add("name", &flags->name, "The member's name, if there is no --config. The default is \"default\".")
      ->Add("initial-cluster", &flags->cluster,
            "All members as NAME=PEER_URL, separated by commas, if there is no --config.")
      ->Add("initial-cluster-token", &flags->token, "The cluster token, if there is no --config.")
      ->Add("initial-advertise-peer-urls", &flags->peer_urls,
            "This member's peer URLs, if there is no --config. They must match --initial-cluster.")
      ->Add("wal-dir", &flags->log_directory,
            "The directory of the Raft log, if there is no --config. The default is inside --data-dir.")
      ->Add("skip-quota-check", &flags->skips_quota,
            "Create the data directory even if its data exceeds the quota. The cluster then refuses writes until you "
            "raise the quota.");
  AddClearTextFlag(command, &flags->allows_clear_text);
}

namespace {

// `bump_help` and `compaction_help` are the last sentences of the help of those flags.
void AddRestoreFlags(Command* command, RestoreFlags* flags, const std::string& bump_help,
                     const std::string& compaction_help) {
  AddPlaceFlags(command, flags);
  command
      ->Add("skip-log-check", &flags->skips_log,
            "Import even if etcd's WAL is ahead of its database. Those writes are lost.")
      ->Add("bump-revision", &flags->bump,
            "Add this number to the revision, so that clients see no revision twice. A multiple is added if "
            "the backups in the destination show that it is too small. " + bump_help)
      ->Add("mark-compacted", &flags->marks_compacted,
            "Mark all revisions before the bumped one as compacted, so that clients read everything again. " +
                compaction_help);
}

struct RestoreTargetFlags {
  std::string time, cluster_id, history;
  bool keeps_revisions = false;
};

// Completes `target`, whose revision is set. Returns an error text.
std::string ParseRestoreTarget(Command* command, const RestoreTargetFlags& flags, RestoreTarget* target) {
  if (command->IsSet("cluster-id")) {
    const std::string error = ParseHexId(flags.cluster_id, &target->cluster);
    if (!error.empty()) return "--cluster-id: " + error;
    if (target->cluster == 0) return "--cluster-id: no cluster has the ID 0";
  }
  if (command->IsSet("history")) {
    const std::string error = ParseHexId(flags.history, &target->histories.emplace_back().id);
    if (!error.empty()) return "--history: " + error;
  }
  if (!command->IsSet("time")) return "";
  if (target->revision != 0) return "--time and --revision cannot be combined";
  return ParsePointInTime(flags.time, ReadWallClockMs(), &target->time_ms.emplace());
}

}  // namespace

void AddRestoreCommands(Command* root, Command* snapshot, const std::string* s3_endpoint,
                        const Context* context) {
  auto flags = std::make_shared<RestoreFlags>();
  auto target = std::make_shared<RestoreTargetFlags>();
  auto self = std::make_shared<Command*>();
  Command* const restore = *self = snapshot->Add(
      "restore <directory | file> [increments]",
      "Create a data directory from a backup, or from the backups in a directory or in s3://BUCKET/FOLDER",
      [=](const Arguments& arguments) {
        if (arguments.empty()) {
          return Fail(kBadArguments,
                      "specify the full backup, followed by any incremental backups in order, or a folder of backups");
        }
        std::string error = ParseRestoreTarget(*self, *target, &flags->target);
        if (error.empty() && flags->target.time_ms) error = CheckTimeIsWhole(target->time, arguments);
        if (error.empty()) error = MessageOf(ApplyRevisionDefaults(*self, target->keeps_revisions, flags.get()));
        if (!error.empty()) return Fail(kBadArguments, error);
        flags->is_time_an_age = IsAge(target->time);
        flags->files = arguments;
        flags->s3_endpoint = *s3_endpoint;
        if (error = AdoptBase(flags.get()); !error.empty()) return Fail(kError, error);
        if (flags->data_directory.empty() &&
            flags->config_file.empty()) {  // As etcdutl, and where etcd looks.
          flags->data_directory = (flags->name.empty() ? "default" : flags->name) + ".etcd";
        }
        return RunRestore(*context, *flags, BackupFile::Checksum::kNeeded);
      });
  AddRestoreFlags(restore, flags.get(), "The default is at least 1000000000. As etcdutl, the default is no bump.",
                  "This is the default, except as etcdutl.");
  restore
      ->Add("keep-revisions", &target->keeps_revisions,
            "Keep the backup's revision and history. Later revisions are used again, so a client that has seen them "
            "can miss changes and overwrite newer values.")
      ->Add("revision", &flags->target.revision, "Restore up to this revision. 0 means the newest one.")
      ->Add("time", &target->time, "Restore the state at this time from a folder. " + std::string(kTimeHelp))
      ->Add("cluster-id", &target->cluster_id,
            "Use only this cluster's backups, if several clusters share the folder. `snapshot list` shows the IDs.")
      ->Add("history", &target->history,
            "Use only this history and its ancestors, if several histories fit. `snapshot list` shows the IDs.")
      ->Add("prefix", &flags->prefix_copy.prefixes,
            "Create a separate cluster with only the keys under this prefix, which ends in \"/\". It can be repeated. "
            "The prefix must be closed in the backup. The revision is always bumped, by at least 1000000000, and "
            "marked as compacted.")
      ->Add("writers-stopped", &flags->prefix_copy.has_stopped_writers,
            "With --prefix, accept a prefix that is not closed in the backup, because all its writers had stopped "
            "before the backup began. Nothing verifies this, and later writes are missing from the new cluster.")
      ->Add("replace", &flags->replaces_data,
            "Restore beside the stopped member's store and log, and then move those into their subdirectories "
            "removed-N. The disk must hold both. No member's data is deleted.")
      ->Add("dry-run", &flags->is_dry_run, "Verify the backups and show the result, but write nothing.")
      ->Add("initial-memory-map-size", &flags->ignored_map_bytes,
            "Accepted for compatibility with etcdutl. It has no effect.")
      ->Add("skip-hash-check", &flags->skips_checksum, "Restore even if the checksum is missing or wrong.");
  auto from = std::make_shared<RestoreFlags>();
  Command* const import = root->Add(
      "import <file>", "Create a data directory from the data of a stopped etcd",
      [=](const Arguments& arguments) {
        if (arguments.size() != 1)
          return Fail(kBadArguments, "specify etcd's data directory, its member/snap/db, or a backup");
        std::error_code code;
        const bool is_directory = fs::is_directory(arguments[0], code);
        from->files = {arguments[0] + (is_directory ? "/member/snap/db" : "")};
        if (const std::string error = AdoptBase(from.get()); !error.empty()) return Fail(kError, error);
        return RunRestore(*context, *from, BackupFile::Checksum::kIfThere);
      });
  AddRestoreFlags(import, from.get(), "It needs --mark-compacted.", "It needs --bump-revision.");
  AddKeyFileFlag(import,
                 "Master keys with which the new data directory is encrypted, if there is no --config.");
}

}  // namespace keyway::ctl
