// SPDX-License-Identifier: Apache-2.0
//
// BackupFile: the database of an etcd or Keyway, as `snapshot save` writes it, with its SHA-256 behind it, or as it lies in
// member/snap/db of an etcd that is stopped. What its buckets hold: keyway/etcd_file.hpp.
// Or an increment on another one: backup/increment.h.
//
// The file is mapped. An encrypted one is decrypted node by node whenever it is visited, so its plain text is never whole
// in memory and never in a file. The arguments of a visitor therefore live only for the call. It belongs to one thread.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>

#include "backup/progress.h"
#include "keyway/backup_proof.hpp"
#include "keyway/bbolt/reader.hpp"
#include "keyway/keys.h"

namespace keyway {

// What `etcdutl snapshot status` reports beyond the summary.
struct BackupTotals {
  uint32_t hash = 0;  // Of all buckets.
  uint64_t keys = 0;  // That are there at the end.
};

struct BackupSummary {
  int64_t revision = 0;  // Of the last record.
  uint64_t record_bytes = 0;  // The size of the records' values.
  uint64_t bytes = 0;    // Of the database.
  std::string version;   // Of the storage; older ones say none.
  int64_t compact_revision = 0;
  // What the store had reached: 1 is an empty one.
  int64_t end() const { return std::max({revision, compact_revision, int64_t{1}}); }
};

struct BackupRecord {
  std::string_view revision_key;  // As in the database.
  int64_t revision = 0;
  uint64_t sub = 0;
  bool is_tombstone = false;
  std::string_view key, value;  // `value`: mvccpb.KeyValue, also of a tombstone.
};

class BackgroundDigest;
class BackupDecryptor;

class BackupFile {
 public:
  BackupFile();
  ~BackupFile();
  BackupFile(const BackupFile&) = delete;
  BackupFile& operator=(const BackupFile&) = delete;

  // What is asked of the checksum.
  enum class Checksum { kNeeded, kIfThere, kIgnored };
  // Makes Open() pass the records after the base to `visit`, which saves a pass over the file. They are verified only
  // when Open() succeeds.
  void VisitWhileOpening(std::function<void(const BackupRecord&)> visit) { on_record_ = std::move(visit); }
  // Makes Open() add those records to `fingerprinter`, which it creates for a full backup. That saves CheckFollows() a pass.
  void FingerprintWhileOpening(std::optional<Fingerprinter>* fingerprinter) { maybe_fingerprinter_ = fingerprinter; }
  // `on_progress` follows Open() and FinishChecksum(). It may be empty.
  void ReportTo(ProgressCallback on_progress) { on_progress_ = std::move(on_progress); }
  const ProgressCallback& on_progress() const { return on_progress_; }
  // Lets Open() succeed while the checksum of a large file is still being computed. The file is well-formed then, and
  // authentic if it is encrypted, but nothing that is made from it may take effect before FinishChecksum() has succeeded.
  void DeferChecksum() { defers_checksum_ = true; }
  // Replaces the master keys of the process (process_keys.h). `keys` must outlive Open().
  void UseKeys(const kw_keys& keys) { maybe_keys_ = &keys; }
  // Waits for the checksum. Returns an error text if it is wrong, also when it is called again.
  std::string FinishChecksum();
  // Opens it and reads all of it. Returns an error text, which names the file; `name`: by another name than its path.
  std::string Open(const std::string& path, Checksum checksum, const std::string& name = "");
  // Does the same for an open file, and closes it.
  std::string OpenDescriptor(int file, Checksum checksum, const std::string& name);
  // Reads only the first pages and the root, so that Visit() can fetch a small bucket of a large or remote file. The
  // checksum is not verified, and there is no ID or summary. The error texts of `read` continue a sentence about the file.
  std::string OpenUnverified(uint64_t file_bytes, bbolt::Reader::ReadBytes read, const std::string& name);

  const std::string& path() const { return path_; }
  const std::string& id() const { return id_; }  // SHA-256 of all but the checksum.
  // The ID of the master key in hexadecimal, or "" if the file is not encrypted.
  const std::string& master_key_id() const { return master_key_id_; }
  // Returns whether Open() has failed only because the master key is missing.
  bool needs_key() const { return needs_key_; }
  // The first failure of a visit, or "". It means that the file has changed since Open(), and that visits were incomplete.
  const std::string& read_error() const { return read_error_; }
  // Passes the whole file, as it would be without encryption, to `write`. Both return an error text.
  std::string CopyPlainText(const std::function<std::string(std::string_view)>& write) const;
  const BackupSummary& summary() const { return summary_; }
  // Reads the whole file again.
  BackupTotals ComputeTotals() const;
  bool is_increment() const { return !base_id_.empty(); }
  const std::string& base_id() const { return base_id_; }
  int64_t base_end() const { return base_end_; }
  bool has_checksum() const { return has_checksum_; }
  // Incremental backups of etcd and of Keyway 0.3.0 or earlier have no proof.
  std::optional<BackupProof> ReadProof() const;
  // Returns the fingerprint of a full backup, as a store would have it that was compacted at least up to that revision.
  StoreFingerprint ComputeFingerprint(int64_t compact_revision) const;

  // Returns summary().end() from the last page of the records. This and the next method also work after OpenUnverified().
  int64_t ReadEndRevision() const;
  // Returns whether any key exists at the end. It reads all records only if the last page has no such key.
  bool HasLiveKey() const;

  // Returns whether bytes that a visitor has received lie in the mapping, and so live as long as this object.
  bool IsMapped(std::string_view bytes) const {
    return std::less_equal()(bytes_.data(), bytes.data()) && std::less()(bytes.data(), bytes_.data() + bytes_.size());
  }

  // Of a bucket; nothing if it is not there. Check read_error() afterwards.
  void Visit(std::string_view bucket,
             const std::function<void(std::string_view, std::string_view)>& visit) const;
  // Records after one revision up to another, in order.
  void VisitRecords(int64_t after, int64_t up_to,
                    const std::function<void(const BackupRecord&)>& visit) const;
  // As HashKV of a member with the same history. Source: etcd 3.7, server/storage/mvcc, hash.go and keyIndex.keep.
  uint32_t HashKv(int64_t revision) const;
  // The records of one revision, to be compared.
  std::string RecordsAt(int64_t revision) const;

 private:
  std::string Map(int file);
  std::string VerifyWhile(Checksum checksum, const std::function<std::string()>& parse);
  std::string OpenEncryption();
  std::string ReadPlainText(uint64_t offset, size_t count, std::string* buffer, std::string_view* out) const;
  void ReportVerified(uint64_t bytes) const;
  std::string OpenDatabase();
  std::string Parse();
  std::string CheckFormat() const;
  std::string Summarize();

  std::string path_;
  std::string_view bytes_;  // The mapping. It is empty after OpenUnverified().
  bbolt::Reader::ReadBytes read_file_;
  uint64_t file_bytes_ = 0;
  const kw_keys* maybe_keys_ = nullptr;
  std::unique_ptr<BackupDecryptor> decryptor_;  // It is null for a file in clear text.
  mutable std::string read_error_;
  std::string id_, base_id_, master_key_id_;
  int64_t base_end_ = 0;
  bool has_checksum_ = false;
  bbolt::Reader database_;
  BackupSummary summary_;
  std::function<void(const BackupRecord&)> on_record_;
  std::optional<Fingerprinter>* maybe_fingerprinter_ = nullptr;
  std::optional<StoreFingerprint> fingerprint_;  // Only FingerprintWhileOpening() provides it, for a full backup.
  ProgressCallback on_progress_;
  std::unique_ptr<BackgroundDigest> digest_;  // It is set while the checksum is being computed.
  bool defers_checksum_ = false, has_wrong_checksum_ = false, needs_key_ = false;
};

// Returns NAME and NAME=PEER_URL for each member that has a name.
std::set<std::string> ReadBackupMembers(const BackupFile& file);

// Whether a file begins as a backup does, whatever else is in it.
bool LooksLikeBackup(const std::string& path);
// The same for the first bytes of a file.
bool IsBackupHead(std::string_view head);

// Whether an increment goes on where the other backup ends. An error text if not.
std::string CheckFollows(const BackupFile& increment, const BackupFile& base);
// Returns whether CheckFollows() compares all data. Otherwise it compares only the base's last revision.
bool CanProveFollows(const BackupFile& increment, const BackupFile& base);

// The fields of a protobuf message that has numbers and bytes only. False: it is none.
bool VisitFields(std::string_view message,
                 const std::function<void(uint32_t field, uint64_t number, std::string_view bytes)>& visit);

}  // namespace keyway
