// SPDX-License-Identifier: Apache-2.0
#include "adoption/etcd_copy.h"

#include <sys/file.h>

#include <algorithm>
#include <cstring>
#include <random>

#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "host/common/record_limit.h"
#include "kernel/base/coding.h"
#include "kernel/base/log.h"
#include "status/propagate.h"

namespace keyway::etcd_flags {
namespace {

constexpr char kRestartEtcd[] =
    ". Start etcd on this member, wait until it is healthy, and stop it with SIGTERM";
// A record's key is its revision, '_', its number in that revision, and 't' if it is a tombstone.
constexpr size_t kRevisionKeyBytes = 17;

// Returns the big-endian number at the start of an item of the bucket meta, or 0.
uint64_t ReadMetaNumber(const EtcdBuckets& buckets, const std::string& key) {
  const auto& meta = buckets.at("meta");
  const auto item = meta.find(key);
  return item == meta.end() || item->second.size() < sizeof(uint64_t) ? 0
                                                                      : ReadBigEndian64(item->second.data());
}

uint64_t ComputePaddedBytes(uint64_t value_bytes) {
  constexpr uint64_t kPageBytes = 4096, kPageHeaderBytes = 16, kNodeOverheadBytes = 28,
                     kInlineBytesMax = 2040;
  const uint64_t node_bytes = value_bytes + kNodeOverheadBytes;
  if (node_bytes <= kInlineBytesMax) return kPageBytes / ((kPageBytes - kPageHeaderBytes) / node_bytes);
  return ((value_bytes + kPageHeaderBytes + kPageBytes + 3) / kPageBytes * kPageBytes) + kNodeOverheadBytes;
}

// Checks the puts of an InternalRaftRequest, whose fields for a put and a transaction differ from those of a RequestOp.
absl::Status CheckPutSizes(std::string_view request) {
  const MessageFields outer(request);
  std::vector<std::string_view> puts = {outer.bytes[4]};
  for (std::vector<std::string_view> transactions = {outer.bytes[6]}; !transactions.empty();) {
    const std::string_view transaction = transactions.back();
    transactions.pop_back();
    VisitMessageFields(transaction, [&](uint32_t field, uint64_t, std::string_view bytes) {
      if (field == 1) return;  // This is a comparison.
      const MessageFields operation(bytes);
      puts.push_back(operation.bytes[2]);
      transactions.push_back(operation.bytes[4]);
    });
  }
  absl::Status status;
  for (const std::string_view put : puts)
    status.Update(CheckImportedSize("key", MessageFields(put).bytes[1], put.size()));
  return status;
}

// A running etcd reuses the pages of a commit after its next one. The bucket is therefore read in short slices, and a slice
// counts only if etcd has not committed meanwhile. The first field of each value is the name of the `subject`.
absl::Status CheckBucketSizes(const std::string& path, const char* bucket, const char* subject) {
  constexpr int kSliceItems = 1024, kFailuresMax = 200;
  std::string checked_key, error;
  for (int failures = 0; failures < kFailuresMax; ++failures) {
    MappedFile file;  // The file may have grown or been replaced since the last failure.
    if (const int code = file.Open(path); code != 0) return absl::UnavailableError(std::strerror(code));
    for (bbolt::Reader reader, later; reader.Open(file.bytes(), &error); failures = 0) {
      if (!reader.Has(bucket)) return absl::OkStatus();
      absl::Status status;
      std::string last_key;
      int items = 0;
      const auto check = [&](std::string_view key, std::string_view value) {
        if (value.size() > kImportedItemBytesMax)
          status = CheckImportedSize(subject, MessageFields(value).bytes[1], value.size());
        if (++items == kSliceItems) last_key = key;
        return status.ok() && items < kSliceItems;
      };
      if (!reader.ScanAfter(bucket, checked_key, &error, check) || !later.Open(file.bytes(), &error)) break;
      error = "etcd changes it too quickly";
      if (later.transaction() != reader.transaction()) break;
      if (!status.ok() || items < kSliceItems) return status;
      checked_key = std::move(last_key);
    }
  }
  return absl::UnavailableError(error);
}

}  // namespace

absl::Status EtcdCopy::Open(const Options& options) {
  database_path_ = options.snap_dir + "/db";
  if (const int error = locked_file_.Open(database_path_); error != 0)
    return absl::ErrnoToStatus(error, "cannot open " + database_path_);
  if (options.locks && ::flock(locked_file_.descriptor(), LOCK_SH | LOCK_NB) != 0)
    return absl::FailedPreconditionError(database_path_ + " is in use by a running etcd. Stop it first");
  is_locked_ = options.locks;
  EtcdClusterSources sources = {.snap_dir = options.snap_dir, .learners_max = options.learners_max};
  KW_RETURN_IF_ERROR(ReadDatabase(locked_file_, &sources));
  if (const std::string error = ReadEtcdWal(options.wal_dir, &wal_); !error.empty())
    return absl::DataLossError(error + kRestartEtcd + ". Give Keyway the same --wal-dir as etcd");
  if (options.locks && !wal_.torn_record.empty())
    warnings_.push_back(wal_.torn_record +
                        ", as after a crash. Like etcd, Keyway drops that incomplete last record");
  if (!wal_.snapshots.empty() && wal_.snapshots.back().index > sources.applied_index) {
    // If the file is missing, the WAL may still continue the database.
    const std::string path = absl::StrCat(
        options.snap_dir, "/", absl::Hex(wal_.snapshots.back().index, absl::kZeroPad16), ".snap.db");
    if (snapshot_file_.emplace().Open(path) == 0) {
      database_path_ = path;
      KW_RETURN_IF_ERROR(ReadDatabase(*snapshot_file_, &sources));
    }
  }
  const uint64_t applied = report_.applied_index = sources.applied_index;
  const uint64_t first = wal_.entries.empty() ? wal_.last.index + 1 : wal_.entries.front().position.index;
  if (first > applied + 1 || wal_.commit_index > std::max(applied, wal_.last.index)) {
    return absl::DataLossError(absl::StrCat("the database ends at entry ", applied, ", but the WAL in ",
                                            options.wal_dir,
                                            " lacks later entries. Replace this member in etcd first"));
  }
  // etcd may apply a committed entry before it has written that entry to its own WAL.
  report_.last =
      applied > wal_.last.index ? EtcdPosition{ReadMetaNumber(sources.buckets, "term"), applied} : wal_.last;
  report_.term = std::max(wal_.term, report_.last.term);
  report_.cluster_id = wal_.cluster_id;
  report_.member_id = wal_.member_id;
  KW_RETURN_IF_ERROR(ReadAlarms(sources.buckets));
  return ReadMembers(options, sources);
}

absl::Status EtcdCopy::ReadDatabase(const MappedFile& file, EtcdClusterSources* sources) {
  std::string error;
  if (!database_.Open(file.bytes(), &error)) return absl::DataLossError(database_path_ + ": " + error);
  sources->buckets.clear();
  for (const char* name :
       {"meta", "cluster", "members", "members_removed", "alarm", "auth", "authUsers", "authRoles"}) {
    const auto keep = [&items = sources->buckets[name]](std::string_view key, std::string_view value) {
      return items.emplace(key, value).second;
    };
    if (database_.Has(name) && !database_.Scan(name, &error, keep))
      return absl::DataLossError(database_path_ + " is damaged: " + error);
  }
  sources->applied_index = ReadMetaNumber(sources->buckets, "consistent_index");
  minor_version_ = ReadMinorVersion(sources->buckets);
  const bool is_old = minor_version_ != 0 && minor_version_ < 5;
  if (!sources->buckets["meta"].contains("term") && (sources->applied_index != 0 || is_old)) {
    return absl::FailedPreconditionError(
        "the database does not record how current it is, as in etcd 3.4 and earlier. Run etcd 3.5 or later "
        "on it "
        "first, or use `keywayctl migrate`");
  }
  ReadAuthState(sources->buckets);
  return ReadRevisions(sources->buckets);
}

// The digest ignores the order of the fields. It also leaves out passwords, which each member of etcd 3.4 hashed with a
// salt of its own.
void EtcdCopy::ReadAuthState(const EtcdBuckets& buckets) {
  constexpr uint32_t kUserRolesField = 3, kRolePermissionsField = 2;
  const auto& auth = buckets.at("auth");
  const auto revision = auth.find("authRevision");
  const bool has_revision = revision != auth.end() && revision->second.size() >= sizeof(uint64_t);
  report_.auth_revision = has_revision ? ReadBigEndian64(revision->second.data()) : 0;
  report_.auth_digest = 0;
  const auto add_bucket = [&](const char* bucket, uint32_t compared_field) {
    for (const auto& [name, message] : buckets.at(bucket)) {
      const uint32_t name_crc = kw_crc32c(compared_field, name.data(), name.size());
      report_.auth_digest += name_crc;
      VisitMessageFields(message, [&](uint32_t field, uint64_t /*number*/, std::string_view value) {
        if (field == compared_field) report_.auth_digest += kw_crc32c(name_crc, value.data(), value.size());
      });
    }
  };
  add_bucket("authUsers", kUserRolesField);
  add_bucket("authRoles", kRolePermissionsField);
}

absl::Status EtcdCopy::ReadRevisions(const EtcdBuckets& buckets) {
  uint64_t revision =
      std::max(ReadMetaNumber(buckets, "scheduledCompactRev"), ReadMetaNumber(buckets, "finishedCompactRev"));
  report_.compact_revision = static_cast<int64_t>(revision);
  const auto note_revision = [&revision](std::string_view key, std::string_view) {
    if (key.size() >= kRevisionKeyBytes) revision = std::max(revision, ReadBigEndian64(key.data()));
    return true;
  };
  std::string error;
  if (!database_.ScanLeaf("key", &error, [](size_t count) { return count - 1; }, note_revision))
    return absl::DataLossError(database_path_ + " is damaged: " + error);
  report_.revision = std::max<int64_t>(static_cast<int64_t>(revision), 1);
  return absl::OkStatus();
}

absl::Status EtcdCopy::ReadAlarms(const EtcdBuckets& buckets) {
  for (const auto& [key, unused] : buckets.at("alarm")) {
    const MessageFields alarm(key);
    if (alarm.numbers[2] == KW_ALARM_NO_SPACE) full_members_.insert(alarm.numbers[1]);
    if (alarm.numbers[2] != KW_ALARM_CORRUPT) continue;
    return absl::FailedPreconditionError(
        "etcd has a CORRUPT alarm, so its copies may differ or be outdated. Resolve the alarm in etcd first");
  }
  if (!full_members_.empty())
    warnings_.emplace_back(
        "etcd's NOSPACE alarm is dropped. Keyway raises its own when its store reaches the quota");
  const auto& cluster = buckets.at("cluster");
  if (cluster.contains("downgrade") && cluster.at("downgrade").find(R"("enabled":true)") != std::string::npos)
    warnings_.emplace_back("etcd's enabled downgrade is dropped");
  return absl::OkStatus();
}

absl::Status EtcdCopy::ReadMembers(const Options& options, const EtcdClusterSources& sources) {
  absl::StatusOr<EtcdCluster> cluster = RecoverEtcdCluster(sources, wal_);
  if (!cluster.ok()) return absl::DataLossError(absl::StrCat(cluster.status().message(), kRestartEtcd));
  v2_keys_ = cluster->v2_store.ListKeys(absl::Now());
  if (cluster->members.empty())
    return absl::FailedPreconditionError(
        absl::StrCat("this member has received no data from etcd's leader", kRestartEtcd));
  const auto removal = cluster->removals.find(report_.member_id);
  if (removal != cluster->removals.end() &&
      removal->second <= std::max(wal_.commit_index, report_.applied_index))
    return absl::FailedPreconditionError(kRemovedText);
  report_.members = std::move(cluster->members);
  // A new member's log may end before its addition, and a removal may be uncommitted. The source knows better. Until then,
  // the member counts as a learner, which takes part but is never the source.
  report_.members.try_emplace(report_.member_id,
                              EtcdMember{HexId(report_.member_id), options.peer_urls, true});
  return absl::OkStatus();
}

protocol::Adopt EtcdCopy::DescribeImport() const {
  protocol::Adopt adopt = {.database = database_path_,
                           .cluster_id = report_.cluster_id,
                           .minor_version = minor_version_,
                           .full_members = {full_members_.begin(), full_members_.end()}};
  for (const EtcdEntry& entry : wal_.entries) {
    if (entry.position.index > report_.applied_index && IsV3Request(entry))
      adopt.entries.emplace_back(entry.position.index, entry.data);
  }
  return adopt;
}

absl::StatusOr<std::vector<StoreFingerprint>> EtcdCopy::ComputeFingerprints(
    const std::vector<StoreFingerprint>& ranges) const {
  std::vector<StoreFingerprint> results;
  if (ranges.empty()) return results;
  std::vector<Fingerprinter> fingerprinters;
  for (const StoreFingerprint& range : ranges) fingerprinters.emplace_back(range.compact_revision);
  const auto add_record = [&](std::string_view key, std::string_view value) {
    // An empty record only marks a revision bump, and a compaction may have removed it on another member.
    if (key.size() < kRevisionKeyBytes || value.empty()) return true;
    const kw_snapshot_record record = {
        .revision = static_cast<int64_t>(ReadBigEndian64(key.data())),
        .sub = static_cast<uint32_t>(ReadBigEndian64(&key[sizeof(uint64_t) + 1])),
        .is_delete = key.size() > kRevisionKeyBytes ? 1U : 0U,
        .record = Slice(value)};
    for (size_t i = 0; i < ranges.size(); ++i) {
      if (record.revision <= ranges[i].revision) fingerprinters[i].Add(record);
    }
    return true;
  };
  if (std::string error; !database_.Scan("key", &error, add_record))
    return absl::DataLossError(database_path_ + " is damaged: " + error +
                               ". Replace this member in etcd first");
  for (size_t i = 0; i < ranges.size(); ++i)
    results.push_back(fingerprinters[i].GetFingerprint(ranges[i].revision));
  return results;
}

absl::Status EtcdCopy::CheckItemSizes() const {
  absl::Status status;
  for (const EtcdEntry& entry : wal_.entries) {
    const bool is_imported = entry.position.index > report_.applied_index && IsV3Request(entry);
    if (is_imported && entry.data.size() > kImportedItemBytesMax) status.Update(CheckPutSizes(entry.data));
  }
  if (database_bytes() <= kImportedItemBytesMax) return status;
  status.Update(CheckBucketSizes(database_path_, "key", "key"));
  status.Update(CheckBucketSizes(database_path_, "authUsers", "user"));
  status.Update(CheckBucketSizes(database_path_, "authRoles", "role"));
  return status;
}

// Each sample descends to a random leaf, which stands for as many leaves as the product of the branches on its way.
StoreEstimate EtcdCopy::EstimateStore() const {
  constexpr int kSamples = 4000;
  std::mt19937_64 random;
  double records = 0, bytes = 0, padded_bytes = 0, samples = 0;
  for (int i = 0; i < kSamples; ++i) {
    // A running etcd grows the file and reuses its pages, so each sample then maps it again.
    MappedFile file;
    bbolt::Reader reopened;
    std::string ignored;
    if (!is_locked_ && (file.Open(database_path_) != 0 || !reopened.Open(file.bytes(), &ignored))) continue;
    double weight = 1;
    StoreEstimate leaf;
    const auto choose = [&](size_t count) {
      weight *= static_cast<double>(count);
      return random() % count;
    };
    const auto add = [&leaf](std::string_view, std::string_view value) {
      leaf = {leaf.records + 1, leaf.bytes + value.size(),
              leaf.padded_bytes + ComputePaddedBytes(value.size())};
      return true;
    };
    if (!(is_locked_ ? database_ : reopened).ScanLeaf("key", &ignored, choose, add)) continue;
    ++samples;
    records += weight * static_cast<double>(leaf.records);
    bytes += weight * static_cast<double>(leaf.bytes);
    padded_bytes += weight * static_cast<double>(leaf.padded_bytes);
    if (weight == 1) break;  // The tree has only this leaf.
  }
  if (samples == 0) return {0, database_bytes(), database_bytes()};
  const auto average = [samples](double sum) { return static_cast<uint64_t>(sum / samples); };
  return {average(records), average(bytes), average(padded_bytes)};
}

}  // namespace keyway::etcd_flags
