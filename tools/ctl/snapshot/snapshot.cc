// SPDX-License-Identifier: Apache-2.0
//
// snapshot save and status, and hashkv.
#include <algorithm>
#include <cerrno>
#include <cstring>
#include <deque>
#include <fstream>
#include <memory>
#include <thread>

#include "backup/digest.h"
#include "backup/read/backup_file.h"
#include "snapshot/backup_output.h"
#include "client/client.h"
#include "commands.h"
#include "cli/etcd_names.h"
#include "offline/master_keys.h"
#include "output/progress.h"
#include "backup/read/remote_backup.h"
#include "output/result.h"
#include "output/show.h"
#include "prefix/closed_prefixes.h"
#include "snapshot/snapshot_encryption.h"
#include "snapshot/snapshot_folder.h"

namespace keyway::ctl {
namespace {

struct SaveFlags {
  std::string file, base, endpoint;
  int64_t upload_mbit_per_s = 0;
  bool has_timeout = false;  // Somebody said how long it may take.
  bool is_quiet = false;
  bool is_export = false;               // An export is for etcd, so a master key alone does not encrypt it.
  const kw_keys* maybe_keys = nullptr;  // They replace the master keys of the process.
  OutputFlags output;
  bool allows_stale = false;
  bool is_as_etcdctl = false;  // etcd's scripts expect a plain file from any member, in place of any earlier backup.
};

constexpr std::chrono::seconds kSilenceMax{60};
// A member reads its store once before it sends anything. This is less than a slow disk that others use as well.
constexpr int64_t kReadBytesPerSecondMin = 4 << 20;

// Fields of Keyway's own, which etcd ignores: from which revision on records are wanted; a name for the snapshot, by which
// it can be asked for again; how many of its bytes are here, more than there are if all of them are.
constexpr uint32_t kSinceField = 1000, kNameField = 1001, kFromByteField = 1002;
// As long as a member keeps a snapshot that nobody reads.
constexpr std::chrono::seconds kKept{60};

std::string NumberField(uint32_t field, uint64_t number) {
  std::string bytes;
  for (uint64_t rest : {uint64_t{field} << 3, number}) {
    for (; rest >= 0x80; rest >>= 7) bytes += static_cast<char>(rest | 0x80);
    bytes += static_cast<char>(rest);
  }
  return bytes;
}

// One member's answer, and the checksum that it ends with. `maybe_base`: only what came since.
class Download {
 public:
  // `has_timeout`: --command-timeout is for all of it. Without, it may take as long as something comes.
  Download(BackupOutput* output, const BackupFile* maybe_base, bool has_timeout)
      : output_(output), maybe_base_(maybe_base), has_timeout_(has_timeout) {}

  // What is here of it; 0: nothing that it could go on with.
  uint64_t sent_bytes() const { return sent_bytes_; }
  const std::string& server_version() const { return server_version_; }
  // Takes what the output has from an earlier run. Returns an error text.
  std::string TakePart() {
    std::ifstream part(output_->part(), std::ios::binary);
    const std::string head = Head();
    std::string bytes(kIncrementHeadBytes, '\0');
    part.read(bytes.data(), static_cast<std::streamsize>(bytes.size()));
    bytes.resize(static_cast<size_t>(part.gcount()));
    if (bytes.starts_with(kIncrementMark) != (maybe_base_ != nullptr) || !bytes.starts_with(head)) {
      return output_->part() + " belongs to another backup";
    }
    written_.Add(head);
    for (bytes.erase(0, head.size()); !bytes.empty(); bytes.resize(static_cast<size_t>(part.gcount()))) {
      sent_.Add(bytes);
      if (maybe_base_ != nullptr) written_.Add(bytes);
      sent_bytes_ += bytes.size();
      bytes.resize(1 << 20);
      part.read(bytes.data(), static_cast<std::streamsize>(bytes.size()));
    }
    return "";
  }

  // From the first byte on, or from that where it was. Returns an error text.
  std::string Run(Client* client, bool goes_on) {
    last_.clear();
    std::string error = goes_on ? "" : Begin();
    if (!error.empty()) return error;
    etcdserverpb::StatusResponse status;
    if (!has_timeout_ && client->Call(kStatus, {}, &status) != kOk) return client->error();
    std::chrono::seconds patience =
        kSilenceMax + std::chrono::seconds(status.dbsize() / kReadBytesPerSecondMin);
    const std::unique_ptr<Rpc> call =
        client->Start(kSnapshot, has_timeout_ ? client->Timeout() : Deadline::max());
    call->Send(Request(sent_bytes_), true);
    Progress progress;
    progress.Report("saving");
    etcdserverpb::SnapshotResponse response;
    const auto receive = [&] {
      return has_timeout_ ? call->Receive(&response)
                          : call->Receive(&response, std::chrono::steady_clock::now() + patience);
    };
    bool is_kept = false;  // An etcd does not say so, and begins anew whatever is here.
    while (error.empty() && receive()) {
      if (!response.version().empty()) server_version_ = response.version();
      is_kept = is_kept || response.blob().empty();
      if (response.blob().empty()) continue;
      if (std::exchange(goes_on, false) && !is_kept) error = Begin();
      if (error.empty()) error = Take(response.blob());
      progress.Report("saving", sent_bytes_, sent_bytes_ + response.remaining_bytes());
      patience = kSilenceMax;
    }
    if (error.empty() && !call->has_ended()) {
      error = client->endpoint() + ": no data received for " + Duration(patience);
    }
    const bool is_lost = error.empty() && client->Keep(call->status()) != kOk;
    if (is_lost && call->status().code != RpcStatus::kDeadlineExceeded) return client->error();
    if (is_lost) error = client->error();
    if (error.empty() && sent_.End() != last_) {
      error = "the download is corrupt: its checksum does not match";
    }
    if (error.empty() && is_kept) Thank(client);
    if (error.empty()) error = output_->Write(maybe_base_ == nullptr ? last_ : written_.End());
    if (error.empty()) error = output_->Flush();
    if (!error.empty()) sent_bytes_ = 0;
    return error;
  }

 private:
  std::string Head() const {
    return maybe_base_ == nullptr ? "" : IncrementHead(maybe_base_->id(), maybe_base_->summary().end());
  }
  std::string Begin() {
    sent_ = BackupDigest();
    written_ = BackupDigest();
    sent_bytes_ = 0;
    const std::string error = output_->Open();
    return error.empty() ? Put(Head()) : error;
  }
  etcdserverpb::SnapshotRequest Request(uint64_t from_byte) const {
    std::string fields = NumberField(kNameField, output_->name());
    if (maybe_base_ != nullptr)
      fields += NumberField(kSinceField, static_cast<uint64_t>(maybe_base_->summary().end()));
    if (from_byte != 0) fields += NumberField(kFromByteField, from_byte);
    etcdserverpb::SnapshotRequest request;
    (void)request.ParseFromString(fields);
    return request;
  }
  // So that the member need not keep the snapshot any longer.
  void Thank(Client* client) const {
    etcdserverpb::SnapshotResponse none;
    const auto call = client->Start(kSnapshot, client->Timeout());
    call->Send(Request(UINT64_MAX), true);
    (void)call->Receive(&none);
  }
  // The last bytes are the checksum, and nobody says which those are.
  std::string Take(std::string_view blob) {
    last_ += blob;
    if (last_.size() <= kBackupDigestBytes) return "";
    const size_t count = last_.size() - kBackupDigestBytes;
    const std::string_view known = std::string_view(last_).substr(0, count);
    sent_.Add(known);
    sent_bytes_ += count;
    const std::string error = Put(known);
    last_.erase(0, count);
    return error;
  }
  std::string Put(std::string_view bytes) {
    if (maybe_base_ != nullptr) written_.Add(bytes);
    return output_->Write(bytes);
  }

  BackupOutput* const output_;
  const BackupFile* const maybe_base_;
  const bool has_timeout_;
  BackupDigest sent_, written_;
  uint64_t sent_bytes_ = 0;
  std::string last_, server_version_;
};

std::string OpenWithProgress(const std::string& name, BackupFile::Checksum checksum, const std::string& endpoint,
                             BackupFile* file) {
  Progress progress;
  file->ReportTo(progress.MakeCallback());
  std::string error = OpenBackup(name, checksum, endpoint, "", file);
  file->ReportTo(nullptr);
  return error;
}

std::string CheckPart(const std::string& part, const BackupFile& base) {
  Progress progress;
  BackupFile increment;
  increment.ReportTo(progress.MakeCallback());
  std::string error = increment.Open(part, BackupFile::Checksum::kNeeded);
  if (error.empty()) error = CheckFollows(increment, base);
  progress.Hide();
  if (error.empty() && !CanProveFollows(increment, base)) {
    std::fprintf(stderr,
                 "Warning: only the last revision of %s was compared with the member, because that file or "
                 "the member is of an older version. Take a full backup if the cluster was restored or "
                 "recovered since.\n",
                 base.path().c_str());
  }
  return error;
}

// Continues a download at the member that still has its snapshot, after a lost connection or an interrupted run. Returns
// that member's endpoint, or an empty string if the download must restart.
std::string ResumeDownload(const Context& context, Download* download) {
  auto end = std::chrono::steady_clock::now() + kKept;
  while (download->sent_bytes() != 0 && std::chrono::steady_clock::now() < end) {
    bool is_gone = true;
    for (const std::string& endpoint : context.flags.endpoints) {
      const uint64_t before = download->sent_bytes();
      Client client(context, {endpoint});
      if (client.Connect() == kOk && download->Run(&client, true).empty()) return endpoint;
      const int code = client.status().code;
      const bool has_ended = client.error().find(std::strerror(ECONNREFUSED)) != std::string::npos;
      is_gone = is_gone && (has_ended || code == RpcStatus::kNotFound || code == RpcStatus::kAborted);
      if (download->sent_bytes() > before) end = std::chrono::steady_clock::now() + kKept;
    }
    if (is_gone) return "";
    std::this_thread::sleep_for(std::chrono::milliseconds(200));  // Spares members that refuse at once.
  }
  return "";
}

// The member that a backup comes from.
struct SaveSource {
  std::string endpoint;
  std::string doubt;  // Why its linearizable read has failed, or an empty string.
};

SaveSource ProbeSource(const Context& context, const std::string& endpoint) {
  Client client(context, {endpoint});
  return {endpoint, client.ConfirmCurrent() == kOk ? "" : client.error()};
}

// Returns the refusal, or the warning, for a source whose linearizable read has failed.
std::string DescribeStaleSource(const Context& context, const SaveSource& source) {
  Client client(AllowLocalLogin(context), {source.endpoint});
  etcdserverpb::StatusResponse status;
  const bool has_status = client.Call(kStatus, {}, &status) == kOk;
  const std::string revision =
      has_status ? "is at revision " + std::to_string(status.header().revision()) : "has an unknown revision";
  return "this backup may lack acknowledged writes. It is from " + source.endpoint + ", which " + revision +
         ", and has completed no linearizable read (" + EscapeControls(source.doubt) +
         "). If the cluster has a quorum, add its other members to --endpoints";
}

// Returns an error text if a backup from this source needs a flag that was not given.
std::string CheckSaveSource(const Context& context, const SaveFlags& flags, const BackupOutput& output,
                            const SaveSource& source) {
  if (flags.is_as_etcdctl) return "";
  if (!source.doubt.empty() && !flags.allows_stale) {
    return "nothing was saved, because " + DescribeStaleSource(context, source) +
           ". To save this member's data anyway, add --allow-stale. If it has restarted without a quorum, stop it "
           "and run `keywayctl export FILE --data-dir DIRECTORY` instead";
  }
  if (output.is_encrypted() || flags.output.allows_clear_text) return "";
  const absl::Status status =
      CheckSourceIsClear(QueryEncryption(context, source.endpoint), source.endpoint, "this backup");
  if (status.ok()) return "";
  return MessageOf(status) + ". To encrypt the backup, add " + (flags.is_export ? "--encrypt and " : "") +
         "--encryption-key-file FILE. Nothing was saved";
}

// Downloads from the first current member that sends everything, or else from any other. Returns an error text.
std::string Save(const Context& context, const SaveFlags& flags, BackupOutput* output, Download* download,
                 SaveSource* source) {
  const auto resume = [&] {
    const std::string endpoint = ResumeDownload(context, download);
    if (!endpoint.empty() && endpoint != source->endpoint) *source = ProbeSource(context, endpoint);
    return !endpoint.empty();
  };
  // The interrupted run may have had other flags. After a refusal, its part is deleted.
  if (output->TakeUp(kKept.count()) && download->TakePart().empty() && resume())
    return CheckSaveSource(context, flags, *output, *source);
  std::string errors;
  std::deque<SaveSource> queue;
  for (const std::string& endpoint : context.flags.endpoints) queue.push_back({endpoint, ""});
  for (bool has_repeated = false; !queue.empty();) {
    *source = queue.front();
    queue.pop_front();
    Client client(context, {source->endpoint});
    const bool is_connected = client.Connect() == kOk;
    if (is_connected && source->doubt.empty() && client.ConfirmCurrent() != kOk) {
      // A member that refuses the credentials would send nothing, with or without --allow-stale.
      const bool is_denied = client.status().detail() == KW_DETAIL_USER_EMPTY ||
                             client.status().code == RpcStatus::kUnauthenticated;
      if (is_denied) errors += (errors.empty() ? "" : "; ") + client.error();
      if (!is_denied) queue.push_back({source->endpoint, client.error()});
      continue;
    }
    if (std::string refusal = is_connected ? CheckSaveSource(context, flags, *output, *source) : ""; !refusal.empty())
      return errors.empty() ? refusal : errors + "; " + refusal;
    const std::string error = is_connected ? download->Run(&client, false) : client.error();
    if (error.empty()) return "";
    errors += (errors.empty() ? "" : "; ") + error;
    if (!is_connected || client.status().code != RpcStatus::kUnavailable) continue;
    Advise(error + ": resuming after " + ByteSize(download->sent_bytes()));
    if (resume()) return "";
    if (!std::exchange(has_repeated, true)) queue.push_back({source->endpoint, ""});
  }
  return errors.empty() ? "no endpoint was specified" : errors;
}

int RunSave(const Context& context, const SaveFlags& flags) {
  BackupOutput output(flags.file, flags.endpoint, flags.upload_mbit_per_s);
  if (const std::string error = output.CheckPlace(); !error.empty()) return Fail(kError, error);
  BackupFile base;
  if (!flags.base.empty()) {
    if (output.is_stdout())
      return Fail(kBadArguments,
                  "an incremental backup cannot go to standard output, because it is verified before it is "
                  "kept. Specify a file");
    std::optional<Fingerprinter> fingerprinter;
    base.FingerprintWhileOpening(&fingerprinter);
    base.DeferChecksum();  // The member reads its store meanwhile.
    std::string error = OpenWithProgress(flags.base, BackupFile::Checksum::kNeeded, flags.endpoint, &base);
    if (!error.empty()) return Fail(kInvalidInput, error);
    error = output.CheckIncrementPlace(base);
    if (!error.empty()) return Fail(kError, error);
  }
  const BackupFile* const maybe_base = flags.base.empty() ? nullptr : &base;
  const kw_keys* keys = flags.maybe_keys;
  std::string error;
  if (keys == nullptr && !flags.is_export) error = GetMasterKeys(&keys);
  if (flags.output.encrypts_export) error = GetExportKeys(&keys);
  if (!error.empty()) return Fail(kInvalidInput, error);
  if (keys != nullptr) output.Encrypt(*keys, base.id());
  Download download(&output, maybe_base, flags.has_timeout);
  SaveSource source;
  error = Save(context, flags, &output, &download, &source);
  if (const std::string damage = base.FinishChecksum(); !damage.empty()) return Fail(kInvalidInput, damage);
  if (error.empty() && maybe_base != nullptr) error = CheckPart(output.part(), base);
  if (error.empty()) error = output.Keep(flags.output.replaces || flags.is_as_etcdctl);
  if (!error.empty()) return Fail(kError, error);
  if (!source.doubt.empty()) std::fprintf(stderr, "Warning: %s.\n", DescribeStaleSource(context, source).c_str());
  if (flags.is_as_etcdctl && keys == nullptr && !flags.output.allows_clear_text &&
      QueryEncryption(context, source.endpoint).value_or(false)) {
    std::fputs(
        "Warning: the cluster encrypts its data at rest, but this backup is in clear text. Add "
        "--encryption-key-file to encrypt it.\n",
        stderr);
  }
  if (flags.is_export) {
    Client client(AllowLocalLogin(context), {source.endpoint});
    const PrefixRules rules = ReadPrefixRules(&client, /*is_serializable=*/true);
    for (const keywaypb::PrefixRule& rule : rules.prefixes()) WarnOfExportedRule(rule.prefix(), rule.is_purged());
  }
  if (flags.is_export) RecordChange(true);
  if (output.is_stdout() || flags.is_quiet) return kOk;
  if (IsStdoutReservedForJson()) {
    PrintJson({{"file", flags.file}, {"endpoint", source.endpoint}});
    return kOk;
  }
  PrintLine("Snapshot saved at " + flags.file);
  if (RunsAsEtcdTool() && !download.server_version().empty()) {
    PrintLine("Server version " + download.server_version());
  }
  return kOk;
}

int RunStatus(const Context& context, const std::string& name, const std::string& endpoint) {
  if (const std::optional<int> code = RunSegmentStatus(context, name, endpoint)) return *code;
  BackupFile file;
  const std::string error = OpenWithProgress(name, BackupFile::Checksum::kIfThere, endpoint, &file);
  if (!error.empty()) return Fail(RunsAsEtcdTool() ? kError : kInvalidInput, error);
  const BackupSummary& of = file.summary();
  const BackupTotals totals = file.ComputeTotals();
  if (!file.read_error().empty()) return Fail(RunsAsEtcdTool() ? kError : kInvalidInput, file.read_error());
  char hash[16];
  std::snprintf(hash, sizeof hash, "%x", totals.hash);
  if (context.flags.is_json()) {
    Json json = {{"hash", totals.hash},
                 {"revision", of.revision},
                 {"totalKey", totals.keys},
                 {"totalSize", of.bytes},
                 {"version", of.version}};
    if (file.is_increment()) json["after"] = file.base_end();
    if (!file.master_key_id().empty()) json["master_key"] = file.master_key_id();
    PrintJson(json);
    return kOk;
  }
  if (context.flags.write_out == "protobuf") return FailForm(context.flags);
  if (context.flags.write_out == "fields") {
    PrintLine("\"Hash\" : " + std::to_string(totals.hash) + "\n\"Revision\" : " + std::to_string(of.revision) +
              "\n\"Keys\" : " + std::to_string(totals.keys) + "\n\"Size\" : " + std::to_string(of.bytes) +
              "\n\"Version\" : " + of.version);
    if (file.is_increment()) PrintLine("\"After\" : " + std::to_string(file.base_end()));
    return kOk;
  }
  Table table({"HASH", "REVISION", "TOTAL KEYS", "TOTAL SIZE", "VERSION"}, Table::Cells::kRight);
  table.Add({hash, std::to_string(of.revision), std::to_string(totals.keys), ByteSize(of.bytes), of.version});
  Print(context.flags.wants_table(false) ? table.ToString() : table.ToLines());
  if (file.is_increment()) {
    PrintExtraLine("This is an incremental backup. It holds the changes after revision " +
                   std::to_string(file.base_end()) + ".");
  }
  if (!file.master_key_id().empty())
    PrintExtraLine("It is encrypted with master key " + file.master_key_id() + ".");
  return kOk;
}

int RunHashKv(const Context& context, const std::string& name, int64_t revision,
              const std::string& endpoint) {
  BackupFile file;
  std::string error = OpenWithProgress(name, BackupFile::Checksum::kIfThere, endpoint, &file);
  if (error.empty() && file.is_increment())
    error = name +
            " is an incremental backup, which cannot be hashed alone. Restore it with its full backup first";
  if (!error.empty()) return Fail(kInvalidInput, error);
  int64_t compacted = file.summary().compact_revision;
  if (compacted == 0 && RunsAsEtcdTool()) compacted = -1;
  const int64_t last = file.summary().end();
  if (revision == 0) revision = last;
  if (revision > last) return Fail(kError, "mvcc: required revision is a future revision");
  if (revision < compacted) return Fail(kError, "mvcc: required revision has been compacted");
  const uint32_t number = file.HashKv(revision);
  if (!file.read_error().empty()) return Fail(kInvalidInput, file.read_error());
  const std::string hash = std::to_string(number), at = std::to_string(revision);
  if (context.flags.write_out == "protobuf") return FailForm(context.flags);
  if (context.flags.is_json()) {
    PrintJson({{"hash", number}, {"hashRevision", revision}, {"compactRevision", compacted}});
  } else if (context.flags.write_out == "fields") {
    PrintLine("\"Hash\" : " + hash + "\n\"Hash revision\" : " + at +
              "\n\"Compact revision\" : " + std::to_string(compacted));
  } else {
    Table table({"HASH", "HASH REVISION", "COMPACT REVISION"}, Table::Cells::kRight);
    table.Add({hash, at, std::to_string(compacted)});
    Print(context.flags.wants_table(false) ? table.ToString() : table.ToLines());
  }
  return kOk;
}

}  // namespace

int SaveCurrentSnapshot(const Context& context, const std::string& file, const std::string& base, bool allows_clear_text) {
  return RunSave(context, {.file = file, .base = base, .is_quiet = true, .output = {.allows_clear_text = allows_clear_text}});
}

int SaveSnapshot(const Context& context, const std::string& file, const kw_keys* maybe_keys) {
  SaveFlags flags;
  flags.maybe_keys = maybe_keys;
  flags.file = file;
  // A migration replicates onward from any revision, and has checked the encryption of its own files.
  flags.is_quiet = flags.allows_stale = flags.output.allows_clear_text = flags.output.replaces = true;
  return RunSave(context, flags);
}

void AddSnapshotCommands(Command* root, const Context* context) {
  Command* const snapshot = root->Add("snapshot", "Back up and restore a cluster");
  auto flags = std::make_shared<SaveFlags>();
  const auto save = [=](const Arguments& arguments) {
    flags->file = arguments.size() == 1 ? arguments[0] : "";
    const auto url = ParseS3Url(flags->file);
    if (flags->file.empty() || flags->file.ends_with('/') || (url && url->key.empty())) {
      return Fail(kBadArguments, "specify one file, s3://BUCKET/KEY, or - for standard output");
    }
    if (flags->upload_mbit_per_s < 0)
      return Fail(kBadArguments, "--s3-upload-mbit-per-s must not be negative");
    if (const int code = PrepareBackupStream(context->flags, flags->file); code != kOk) return code;
    flags->has_timeout =
        std::any_of(root->flags().begin(), root->flags().end(),
                    [](const Command::Flag& flag) { return flag.name == "command-timeout" && flag.is_set; });
    flags->is_as_etcdctl = ProgramName() == "etcdctl" && !flags->is_export;
    return RunSave(*context, *flags);
  };
  AddS3Flag(snapshot, &flags->endpoint);
  AddKeyFileFlag(snapshot,
                 "Master keys that open encrypted backups. `save` and `restore` also encrypt their output "
                 "with the first one.");
  AddDecryptCommand(snapshot, &flags->endpoint, context);
  Command* const to_save =
      snapshot->Add("save <file>", "Save a backup from a running member (- is standard output)", save)
          ->Add("base", &flags->base, "An earlier backup. Only the changes since that backup are saved.");
  const auto save_export = [=](const Arguments& arguments) {
    flags->is_export = true;
    return save(arguments);
  };
  Command* const to_export = AddExportCommand(root, save_export, &flags->output);
  AddKeyFileFlag(to_export,
                 "Master keys that open an encrypted --data-dir. With --encrypt, the first one encrypts the file.");
  AddS3Flag(to_export, &flags->endpoint);
  for (Command* const command : {to_save, to_export}) {
    command->Add("s3-upload-mbit-per-s", &flags->upload_mbit_per_s,
                 "The upload rate limit in Mbit/s. 0 means no limit.");
    command->Add("allow-stale", &flags->allows_stale,
                 "Save a running member's data even if no quorum confirms that it is current. The backup may lack "
                 "acknowledged writes.");
    AddClearTextFlag(command, &flags->output.allows_clear_text);
    AddReplaceFlag(command, &flags->output.replaces);
  }
  snapshot->Add("status <file>", "Verify a backup and print its hash, revision and size",
                [=](const Arguments& arguments) {
                  if (arguments.size() != 1) return Fail(kBadArguments, "specify exactly one file");
                  return RunStatus(*context, arguments[0], flags->endpoint);
                });
  auto revision = std::make_shared<int64_t>(0);
  Command* const hashkv =
      root->Add("hashkv <file>", "Print the hash of the keys in a backup, as `endpoint hashkv` does",
                [=](const Arguments& arguments) {
                  if (arguments.size() != 1) return Fail(kBadArguments, "specify exactly one file");
                  return RunHashKv(*context, arguments[0], *revision, flags->endpoint);
                })
          ->Add("rev", revision.get(), "Hash up to this revision. 0 means the newest one.");
  AddKeyFileFlag(hashkv, "Master keys that open an encrypted backup.");
  AddSnapshotFolderCommands(snapshot, &flags->endpoint, context);
  AddRestoreCommands(root, snapshot, &flags->endpoint, context);
}

void AddS3Flag(Command* command, std::string* endpoint) {
  command->Add("s3-endpoint", endpoint,
               "URL of the store for s3:// paths, with https:// or http://. Default: AWS_ENDPOINT_URL_S3, "
               "AWS_ENDPOINT_URL, the AWS profile, then Amazon S3");
}

}  // namespace keyway::ctl
