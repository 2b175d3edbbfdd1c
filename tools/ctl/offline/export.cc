// SPDX-License-Identifier: Apache-2.0
//
// export: the backup of a member that is stopped. `keywayd --export` reads a copy of its files and tells what it had
// (host/data/export.h has the items), twice: etcd's file begins with where its parts are.
#include <filesystem>
#include <algorithm>
#include <cstring>
#include <memory>

#include "backup/digest.h"
#include "snapshot/backup_output.h"
#include "commands.h"
#include "keyway/etcd_file.hpp"
#include "offline/keywayd.h"
#include "offline/master_keys.h"
#include "offline/member_files.h"
#include "output/output.h"
#include "output/progress.h"
#include "offline/recovery_report.h"
#include "keyway/closed_prefix.h"
#include "prefix/closed_prefixes.h"
#include "snapshot/snapshot_encryption.h"

namespace keyway::ctl {
namespace {

constexpr char kEtcdVersion[] = "3.7.0";  // Whose file it is.
constexpr size_t kWrittenBytes = 1 << 20;

struct ExportFlags {
  std::string data_directory, config_file;
  bool accepts_loss = false;
};

// An item behind its kind. What was cut off reads as nothing.
class ItemReader {
 public:
  explicit ItemReader(std::string_view bytes) : rest_(bytes) {}
  uint64_t Number() {
    uint64_t number = 0;
    for (int shift = 0; shift < 64 && !rest_.empty(); shift += 7) {
      const auto byte = static_cast<uint8_t>(rest_.front());
      rest_.remove_prefix(1);
      number |= static_cast<uint64_t>(byte & 0x7f) << shift;
      if (byte < 0x80) break;
    }
    return number;
  }
  int64_t Signed() { return static_cast<int64_t>(Number()); }
  kw_slice Bytes() {
    const size_t count = std::min<size_t>(Number(), rest_.size());
    const kw_slice bytes = Slice(rest_.substr(0, count));
    rest_.remove_prefix(count);
    return bytes;
  }
  std::vector<kw_slice> List() {
    std::vector<kw_slice> list(std::min<size_t>(Number(), rest_.size()));
    for (kw_slice& bytes : list) bytes = Bytes();
    return list;
  }

 private:
  std::string_view rest_;
};

void AddMember(ItemReader* item, EtcdFile* file) {
  kw_member member{.id = item->Number(), .name = item->Bytes(), .is_learner = item->Number()};
  const std::vector<kw_slice> peer_urls = item->List(), client_urls = item->List();
  member.peer_urls = peer_urls.data();
  member.peer_url_count = peer_urls.size();
  member.client_urls = client_urls.data();
  member.client_url_count = client_urls.size();
  file->Add(member);
}

void AddUser(ItemReader* item, EtcdFile* file) {
  kw_snapshot_user user{.name = item->Bytes(), .secret = item->Bytes()};
  const std::vector<kw_slice> roles = item->List();
  user.roles = roles.data();
  user.role_count = roles.size();
  file->Add(user);
}

void AddRole(ItemReader* item, EtcdFile* file) {
  kw_snapshot_role role{.name = item->Bytes()};
  std::vector<kw_permission> permissions(item->Number());
  for (kw_permission& one : permissions) {
    one = {.kind = static_cast<uint32_t>(item->Number()), .key = item->Bytes(), .end = item->Bytes()};
  }
  role.permissions = permissions.data();
  role.permission_count = permissions.size();
  file->Add(role);
}

void AddRecord(ItemReader* item, EtcdFile* file) {
  file->Add(kw_snapshot_record{.revision = item->Signed(),
                               .sub = static_cast<uint32_t>(item->Number()),
                               .is_delete = static_cast<uint32_t>(item->Number()),
                               .record = item->Bytes()});
}

bbolt::Layout Finish(ItemReader* item, EtcdFile* file) {
  const char* const version = std::getenv("KEYWAY_ETCD_COMPAT_VERSION");  // etcd 3.6 refuses a file of 3.7.
  const bool is_for_older_etcd = version != nullptr && *version != '\0' && ::strverscmp(version, "3.7") < 0;
  return file->Finish({.size = sizeof(kw_snapshot),
                       .raft_index = item->Number(),
                       .raft_term = item->Number(),
                       .revision = item->Signed(),
                       .compact_revision = item->Signed(),
                       .is_compacted = item->Number(),
                       .cluster_version = item->Number()},
                      is_for_older_etcd ? "3.6.0" : kEtcdVersion);
}

void AddRule(ItemReader* item, EtcdFile* file, bool warns) {
  const kw_rule rule{.kind = static_cast<uint32_t>(item->Number()), .name = item->Bytes(), .value = item->Bytes()};
  file->Add(rule);
  if (warns && rule.kind == KW_RULE_CLOSED_PREFIX)
    WarnOfExportedRule(View(rule.name), DecodeClosedPrefix(View(rule.value)).is_purged);
}

// The items of a member, into a file. `on_item` is called behind each of them, and may return an error text, as this does.
// It receives the revision of a record, and 0 for other items.
std::string ReadItems(Keywayd* keywayd, EtcdFile* file, bbolt::Layout* layout, bool warns,
                      const std::function<std::string(int64_t revision)>& on_item) {
  keywayd->Write("yes\n");
  keywayd->Flush();
  std::string error;
  for (std::string bytes; error.empty();) {
    unsigned char head[4];
    if (!keywayd->ReadBytes(reinterpret_cast<char*>(head), sizeof head))
      return "keywayd exited before the export was complete";
    bytes.resize(head[0] | head[1] << 8 | head[2] << 16 | static_cast<size_t>(head[3]) << 24);
    if (bytes.empty() || !keywayd->ReadBytes(bytes.data(), bytes.size()))
      return "keywayd exited before the export was complete";
    ItemReader item(std::string_view(bytes).substr(1));
    switch (bytes[0]) {
      case 'l':
        file->Add(kw_snapshot_lease{.id = item.Signed(), .granted_ttl_s = item.Signed()});
        break;
      case 'm':
        AddMember(&item, file);
        break;
      case 'u':
        AddUser(&item, file);
        break;
      case 'r':
        AddRole(&item, file);
        break;
      case 's': {
        const bool is_enabled = item.Number() != 0;
        file->SetAuth(is_enabled, item.Number());
        break;
      }
      case 'a':
        file->Add(kw_alarm{.member_id = item.Number(), .kind = static_cast<uint32_t>(item.Number())});
        break;
      case 'c':
        AddRule(&item, file, warns);
        break;
      case 'k':
        AddRecord(&item, file);
        break;
      case 'e':
        *layout = Finish(&item, file);
        return on_item(0);
      default:
        return std::string(View(item.Bytes()));
    }
    error = on_item(bytes[0] == 'k' ? ItemReader(std::string_view(bytes).substr(1)).Signed() : 0);
  }
  return error;
}

// Returns an error text.
std::string WriteFile(Keywayd* keywayd, uint64_t revision_count, BackupOutput* output, Progress* progress) {
  bbolt::Layout layout, again;
  {
    EtcdFile measure;
    progress->Hide();
    Progress measuring(ProgressUnit::kRevisions);
    uint64_t read_count = 0;
    int64_t last_revision = 0;
    const std::string error = ReadItems(keywayd, &measure, &layout, /*warns=*/true, [&](int64_t revision) {
      if (revision <= last_revision) return std::string();
      last_revision = revision;
      measuring.Report("measuring", ++read_count, revision_count);
      return std::string();
    });
    if (!error.empty()) return error;
  }
  EtcdFile file(layout);
  BackupDigest digest;
  uint64_t written_bytes = 0;
  const auto write = [&](size_t bytes_min) {
    if (file.output().size() < bytes_min) return std::string();
    digest.Add(file.output());
    written_bytes += file.output().size();
    progress->Report("exporting", written_bytes, layout.bytes());
    std::string error = output->Write(file.output());
    file.output().clear();
    return error;
  };
  std::string error = output->Open();
  if (error.empty())
    error = ReadItems(keywayd, &file, &again, /*warns=*/false, [&](int64_t) { return write(kWrittenBytes); });
  if (error.empty() && again != layout)
    error = "the member's data changed between two reads. Check the disk, and run the command again";
  if (error.empty()) error = write(0);
  if (error.empty()) error = output->Write(digest.End());
  if (error.empty()) error = output->Flush();
  return error;
}

int RunExport(const std::string& path, const ExportFlags& flags, const OutputFlags& output_flags) {
  if (path == "-" || ParseS3Url(path))
    return Fail(
        kBadArguments,
        "exporting a stopped member needs a local file, because its data is first copied next to that file");
  BackupOutput output(path);
  UseKeysOfConfig(flags.config_file);  // They also open an earlier backup of the same name.
  if (output_flags.encrypts_export) {
    const kw_keys* keys = nullptr;
    if (const std::string error = GetExportKeys(&keys); !error.empty()) return Fail(kInvalidInput, error);
    output.Encrypt(*keys, "");
  }
  MemberCopy copy(path + ".data");
  std::string error = output.CheckPlace();
  if (error.empty()) error = copy.ReadConfig(flags.data_directory, flags.config_file);
  if (error.empty() && !output.is_encrypted() && !output_flags.allows_clear_text) {
    error = MessageOf(CheckSourceIsClear(copy.IsEncrypted(), "this member", "the export"));
    if (!error.empty()) error += ". To encrypt the export, add --encrypt. Nothing was saved";
  }
  if (error.empty()) error = copy.Make();
  if (!error.empty()) return Fail(kError, error);
  Keywayd keywayd;
  Keywayd::Said said;
  Progress progress;
  progress.Report("opening the copy");
  error = keywayd.StartWith(copy.config(), {"--export", "--force", "--log-level", "error",
                                            "--data-dir=" + std::filesystem::absolute(copy.place()).string()});
  if (error.empty()) error = keywayd.ReadUntil("ready", &said);
  progress.Hide();
  if (!error.empty()) return Fail(kError, error);
  std::fprintf(stderr, "%s\n", DescribeLoss(said).c_str());
  for (const std::string& note : said["note"]) std::fprintf(stderr, "Note: %s\n", EscapeControls(note).c_str());
  if (Joined(said["is_damaged"]) == "1" && said["loss_refusal"].empty() && !flags.accepts_loss) {
    return Fail(kError,
                "this member's data is damaged, so the export would be incomplete. Use another member if you have "
                "one. To export the data that is left, add --accept-data-loss");
  }
  keywayd.Write(flags.accepts_loss ? "yes, accept data loss\n" : "yes\n");
  keywayd.Flush();
  progress.Report("applying the log");
  error = keywayd.ReadUntil("done", &said);
  const uint64_t revision_count = std::strtoull(Joined(said["revisions"]).c_str(), nullptr, 10);
  if (error.empty()) error = WriteFile(&keywayd, revision_count, &output, &progress);
  progress.Hide();
  if (error.empty()) error = output.Keep(output_flags.replaces);
  if (!error.empty()) return Fail(kError, error);
  PrintLine("Exported to " + path + ", up to revision " + Joined(said["revision"]) + "; last entry: term " +
            Joined(said["term"]) + ", index " + Joined(said["index"]));
  std::fflush(stdout);
  std::fprintf(stderr, "Note: a stopped member may be behind. Other members may have writes after revision %s.\n",
               Joined(said["revision"]).c_str());
  return kOk;
}

}  // namespace

Command* AddExportCommand(Command* root, const Command::Run& save, OutputFlags* output) {
  auto flags = std::make_shared<ExportFlags>();
  return root
      ->Add("export <file>", "Save a backup that etcd can restore, from a running or a stopped member",
            [=](const Arguments& arguments) {
              if (flags->data_directory.empty() && flags->config_file.empty()) return save(arguments);
              if (arguments.size() != 1) return Fail(kBadArguments, "specify exactly one output file");
              return RunExport(arguments[0], *flags, *output);
            })
      ->Add("data-dir", &flags->data_directory,
            "The data directory of a stopped member. It is read and not changed.")
      ->Add("config", &flags->config_file,
            "The configuration file of a stopped member. It is required if [storage] or [log] sets dir or a "
            "custom plugin. --data-dir then replaces [node] data_dir.")
      ->Add("encrypt", &output->encrypts_export,
            "Encrypt the file with the first master key of --encryption-key-file or --config. etcd can then restore "
            "it only after `snapshot decrypt`.")
      ->Add("accept-data-loss", &flags->accepts_loss,
            "Export even if some or all of the stopped member's data is unreadable.");
}

}  // namespace keyway::ctl
