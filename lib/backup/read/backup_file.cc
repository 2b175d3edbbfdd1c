// SPDX-License-Identifier: Apache-2.0
#include "backup/read/backup_file.h"

#include <endian.h>
#include <fcntl.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <cstring>
#include <fstream>
#include <nlohmann/json.hpp>
#include <utility>

#include "absl/container/flat_hash_set.h"
#include "backup/continuous/segment.h"
#include "backup/encrypted_file.h"
#include "backup/increment.h"
#include "keyway/cipher.hpp"
#include "keyway/crc32c.h"
#include "keyway/etcd_file.hpp"
#include "keyway/formats.h"
#include "keyway/message_fields.hpp"
#include "backup/read/background_digest.h"
#include "backup/read/live_keys.h"
#include "backup/read/process_keys.h"

namespace keyway {
namespace {

constexpr size_t kSectorBytes = 512;  // No database ends within one, so what does has a checksum behind it.
constexpr size_t kRevisionBytes = 17;
constexpr size_t kDeferredChecksumBytesMin = 32 << 20;  // The checksum of a smaller file takes no noticeable time.
constexpr uint64_t kReportedBytesStep = 1 << 20;
constexpr uint64_t kCopiedBytesStep = 1 << 20;

constexpr std::string_view kIncrementPrefix = "keyway increment ";
constexpr std::pair<uint64_t, uint64_t> kEtcdStorageVersionMax = {3, 8};
static_assert(EtcdFile::kFormat == kBackupFormat);
static_assert(kIncrementMark == "keyway increment 1\n" && kIncrementalBackupFormat == 1);
static_assert(kEncryptedBackupMark == "keyway encrypted backup 1\n" && kEncryptedBackupFormat == 1);

// Returns the decimal number at the start of `text`, or 0.
uint64_t ParseVersionNumber(std::string_view text) {
  uint64_t number = 0;
  const std::errc error = std::from_chars(text.data(), text.data() + text.size(), number).ec;
  return error == std::errc::result_out_of_range ? UINT64_MAX : number;
}

// Returns an error text if `found` is newer than `newest`.
std::string CheckFormatNumber(const std::string& path, const char* kind, uint64_t found, uint64_t newest) {
  if (found <= newest) return "";
  return path + " has " + kind + " format " + std::to_string(found) +
         ", and this version of Keyway reads up to format " + std::to_string(newest) +
         ". Use the newer version that wrote it";
}

// Each returns an error text if `head` starts a file of its kind in a newer format.
std::string CheckEncryptedFormat(const std::string& path, std::string_view head) {
  if (!head.starts_with(kEncryptedBackupPrefix)) return "";
  const uint64_t format = ParseVersionNumber(head.substr(kEncryptedBackupPrefix.size()));
  return CheckFormatNumber(path, "encrypted backup", format, kEncryptedBackupFormat);
}

std::string CheckIncrementFormat(const std::string& path, std::string_view head) {
  if (!head.starts_with(kIncrementPrefix)) return "";
  const uint64_t format = ParseVersionNumber(head.substr(kIncrementPrefix.size()));
  return CheckFormatNumber(path, "incremental backup", format, kIncrementalBackupFormat);
}

uint64_t BigEndian(std::string_view bytes) {
  uint64_t number = 0;
  if (bytes.size() >= sizeof number) {
    std::memcpy(&number, bytes.data(), sizeof number);
    return be64toh(number);
  }
  for (const char byte : bytes) number = number << 8 | static_cast<uint8_t>(byte);
  return number;
}

bool ReadRevision(std::string_view key, BackupRecord* record) {
  record->is_tombstone = key.size() == kRevisionBytes + 1 && key.back() == 't';
  if ((key.size() != kRevisionBytes && !record->is_tombstone) || key[8] != '_') return false;
  record->revision_key = key;
  record->revision = static_cast<int64_t>(BigEndian(key));
  record->sub = BigEndian(key.substr(9));
  return record->revision > 0 && record->sub <= INT32_MAX;
}

// False: it is nothing that etcd writes. Without a key it only counts a revision (etcdutl --bump-revision).
bool ReadRecord(std::string_view key, std::string_view value, BackupRecord* record) {
  *record = {};
  record->value = value;
  uint64_t create_revision = 0, revision = 0, version = 0;
  const bool is_message = VisitMessageFields(value, [&](uint32_t field, uint64_t number, std::string_view bytes) {
    if (field == 1) record->key = bytes;
    if (field == 2) create_revision = number;
    if (field == 3) revision = number;
    if (field == 4) version = number;
  });
  if (!ReadRevision(key, record) || !is_message) return false;
  if (value.empty()) return !record->is_tombstone;
  if (record->is_tombstone) return !record->key.empty();
  return !record->key.empty() && create_revision != 0 && version != 0 &&
         revision == static_cast<uint64_t>(record->revision);
}

void AddToFingerprint(const BackupRecord& record, Fingerprinter* fingerprinter) {
  fingerprinter->Add({record.revision, static_cast<uint32_t>(record.sub), record.is_tombstone ? 1u : 0u,
                      Slice(record.value)});
}

}  // namespace

bool VisitFields(std::string_view message,
                 const std::function<void(uint32_t field, uint64_t number, std::string_view bytes)>& visit) {
  return VisitMessageFields(message, visit);
}

BackupFile::BackupFile() = default;

BackupFile::~BackupFile() {
  digest_.reset();  // Its thread reads the mapping.
  if (!bytes_.empty()) ::munmap(const_cast<char*>(bytes_.data()), bytes_.size());
}

std::string BackupFile::Map(int file) {
  struct stat status = {};
  std::string error;
  if (::fstat(file, &status) != 0 || !S_ISREG(status.st_mode)) {
    error = path_ + " is not a regular file";
  } else if (::flock(file, LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK) {  // etcd cannot run without locks.
    error =
        path_ + " is in use by a running etcd. Stop it first, or back it up with `keywayctl snapshot save`";
  } else if (status.st_size == 0) {
    error = path_ + " is empty";
  } else {
    const auto size = static_cast<size_t>(status.st_size);
    void* const bytes = ::mmap(nullptr, size, PROT_READ, MAP_PRIVATE, file, 0);
    if (bytes == MAP_FAILED) error = path_ + ": " + std::strerror(errno);
    if (error.empty()) bytes_ = {static_cast<const char*>(bytes), size};
    file_bytes_ = bytes_.size();
    read_file_ = [this](uint64_t offset, size_t count, std::string*, std::string_view* out) {
      *out = bytes_.substr(offset, count);
      return std::string();
    };
  }
  ::close(file);
  return error;
}

// Runs `parse` while another thread computes the checksum. A wrong checksum is reported before any error of `parse`.
std::string BackupFile::VerifyWhile(Checksum checksum, const std::function<std::string()>& parse) {
  has_checksum_ = bytes_.size() % kSectorBytes == kBackupDigestBytes;
  if (!has_checksum_ && checksum == Checksum::kNeeded) {
    return path_ +
           " is truncated or not a backup: it does not end with a checksum. For etcd's member/snap/db, use "
           "`keywayctl import`";
  }
  const std::string_view content = bytes_.substr(0, bytes_.size() - (has_checksum_ ? kBackupDigestBytes : 0));
  if (!has_checksum_ && checksum == Checksum::kIfThere) return parse();  // An import needs no ID.
  if (checksum != Checksum::kIgnored) id_ = bytes_.substr(content.size());
  digest_ = std::make_unique<BackgroundDigest>(content);
  defers_checksum_ = defers_checksum_ && !id_.empty() && bytes_.size() >= kDeferredChecksumBytesMin;
  std::string error = parse();
  if (error.empty() && defers_checksum_) return "";
  std::string damage = FinishChecksum();
  needs_key_ = needs_key_ && damage.empty();
  return damage.empty() ? error : damage;
}

std::string BackupFile::FinishChecksum() {
  if (digest_ != nullptr) {
    defers_checksum_ = false;
    while (!digest_->WaitFor(std::chrono::milliseconds(100))) ReportVerified(bytes_.size());
    const std::string computed = std::exchange(digest_, nullptr)->Take();
    if (id_.empty()) id_ = computed;  // The checksum is ignored.
    has_wrong_checksum_ = id_ != computed;
  }
  return has_wrong_checksum_ ? path_ + " is damaged: its checksum does not match its contents" : "";
}

// Reports the slower of the parser, which has read `bytes`, and the checksum.
void BackupFile::ReportVerified(uint64_t bytes) const {
  if (digest_ != nullptr && !defers_checksum_) bytes = std::min(bytes, digest_->hashed_bytes());
  if (on_progress_) on_progress_("verifying", std::min<uint64_t>(bytes, bytes_.size()), bytes_.size());
}

// The ID remains that of the encrypted file.
std::string BackupFile::OpenEncryption() {
  std::string buffer;
  std::string_view head;
  std::string error = read_file_(0, std::min<uint64_t>(file_bytes_, kEncryptedBackupHeadBytes), &buffer, &head);
  if (!error.empty()) return path_ + " " + error;
  if (!head.starts_with(kEncryptedBackupPrefix)) return "";
  if (error = CheckEncryptedFormat(path_, head); !error.empty()) return error;
  master_key_id_ = MasterKeyOfBackup(head);
  if (master_key_id_.empty()) return path_ + " is damaged: the header of its encryption is invalid";
  const kw_keys* keys = maybe_keys_;
  if (keys == nullptr) error = GetMasterKeys(&keys);
  needs_key_ = keys == nullptr || !error.empty();
  if (!error.empty()) return error;
  if (keys == nullptr) return ExplainMissingKey(path_) + " with master key " + master_key_id_;
  decryptor_ = std::make_unique<BackupDecryptor>();
  error = decryptor_->Open(file_bytes_, read_file_, *keys);
  needs_key_ = decryptor_->needs_key();
  return error.empty() ? "" : path_ + " " + error;
}

std::string BackupFile::ReadPlainText(uint64_t offset, size_t count, std::string* buffer,
                                      std::string_view* out) const {
  const std::string error =
      decryptor_ ? decryptor_->Read(offset, count, buffer, out) : read_file_(offset, count, buffer, out);
  if (error.empty()) return "";
  if (read_error_.empty()) read_error_ = path_ + " " + error;
  return read_error_;
}

std::string BackupFile::CopyPlainText(const std::function<std::string(std::string_view)>& write) const {
  const uint64_t total_bytes = decryptor_ ? decryptor_->plain_bytes() : file_bytes_;
  std::string buffer, error;
  for (uint64_t offset = 0; offset < total_bytes && error.empty(); offset += kCopiedBytesStep) {
    std::string_view part;
    error = ReadPlainText(offset, std::min(total_bytes - offset, kCopiedBytesStep), &buffer, &part);
    if (error.empty()) error = write(part);
    if (on_progress_) on_progress_("decrypting", offset + part.size(), total_bytes);
  }
  return error;
}

std::string BackupFile::Open(const std::string& path, Checksum checksum, const std::string& name) {
  const std::string shown = name.empty() ? path : name;
  const int file = ::open(path.c_str(), O_RDONLY | O_CLOEXEC);
  return file < 0 ? shown + ": " + std::strerror(errno) : OpenDescriptor(file, checksum, shown);
}

std::string BackupFile::OpenDescriptor(int file, Checksum checksum, const std::string& name) {
  path_ = name;
  std::string error = Map(file);
  // A newer format may end differently, so its number comes before the checksum.
  if (error.empty()) error = CheckEncryptedFormat(path_, bytes_);
  if (error.empty()) error = CheckIncrementFormat(path_, bytes_);
  if (error.empty()) error = VerifyWhile(checksum, [this] { return Parse(); });
  on_record_ = nullptr;
  maybe_fingerprinter_ = nullptr;
  return error;
}

std::string BackupFile::OpenUnverified(uint64_t file_bytes, bbolt::Reader::ReadBytes read, const std::string& name) {
  path_ = name;
  file_bytes_ = file_bytes;
  read_file_ = std::move(read);
  return OpenDatabase();
}

std::string BackupFile::OpenDatabase() {
  std::string error = OpenEncryption();
  if (!error.empty()) return error;
  uint64_t size = decryptor_ ? decryptor_->plain_bytes() : file_bytes_;
  if (decryptor_ || has_checksum_) size -= std::min<uint64_t>(size, kBackupDigestBytes);
  std::string buffer;
  std::string_view head;
  error = ReadPlainText(0, std::min<uint64_t>(size, kIncrementHeadBytes), &buffer, &head);
  if (error.empty()) error = CheckIncrementFormat(path_, head);
  if (!error.empty()) return error;
  uint64_t start = 0;
  if (head.starts_with(kIncrementMark) && size > kIncrementHeadBytes) {
    base_id_ = head.substr(kIncrementMark.size(), kBackupDigestBytes);
    for (size_t i = 0; i < 8; ++i) {
      base_end_ |= int64_t{static_cast<uint8_t>(head[kIncrementMark.size() + kBackupDigestBytes + i])} << (8 * i);
    }
    start = kIncrementHeadBytes;
  }
  const auto read = [this, start](uint64_t offset, size_t count, std::string* node, std::string_view* out) {
    return ReadPlainText(start + offset, count, node, out);
  };
  if (!database_.Open(size - start, read, &error)) return read_error_.empty() ? path_ + ": " + error : read_error_;
  if (error = CheckFormat(); !error.empty()) return error;
  if (!read_error_.empty()) return read_error_;
  return database_.Has("key") ? "" : path_ + " is not an etcd database: it has no bucket \"key\"";
}

std::string BackupFile::Parse() {
  std::string error = OpenDatabase();
  if (!error.empty()) return error;
  if (error = Summarize(); !error.empty()) return read_error_.empty() ? path_ + ": " + error : read_error_;
  if (decryptor_) {
    // No scan reads the free pages.
    error = decryptor_->AuthenticateUnreadChunks([this](uint64_t bytes) { ReportVerified(bytes); });
    decryptor_->DropCache();
  }
  ReportVerified(bytes_.size());
  return error.empty() ? "" : path_ + " " + error;
}

// Keyway reports a configurable etcd version, so etcd's storage version counts only in a file without Keyway's mark.
std::string BackupFile::CheckFormat() const {
  std::string mark, version;  // The views are valid only during each call.
  Visit("meta", [&](std::string_view key, std::string_view value) {
    if (key == EtcdFile::kFormatKey) mark = value;
    if (key == "storageVersion") version = value;
  });
  if (!mark.empty()) return CheckFormatNumber(path_, "backup", ParseVersionNumber(mark), kBackupFormat);
  const std::pair found(ParseVersionNumber(version),
                        ParseVersionNumber(version.substr(version.find('.') + 1)));
  if (found <= kEtcdStorageVersionMax) return "";
  return path_ + " has etcd storage version " + std::to_string(found.first) + "." +
         std::to_string(found.second) + ", and this version of Keyway reads up to " +
         std::to_string(kEtcdStorageVersionMax.first) + "." + std::to_string(kEtcdStorageVersionMax.second) +
         ". Use a newer Keyway, or downgrade that etcd first";
}

std::string BackupFile::Summarize() {
  Visit("meta", [this](std::string_view key, std::string_view value) {
    if (key == "storageVersion") summary_.version = value;
    if (key == "scheduledCompactRev" || key == "finishedCompactRev")
      summary_.compact_revision = std::max(summary_.compact_revision, static_cast<int64_t>(BigEndian(value)));
  });
  if (maybe_fingerprinter_ != nullptr && !is_increment()) maybe_fingerprinter_->emplace(summary_.compact_revision);
  Fingerprinter* const fingerprinter =
      maybe_fingerprinter_ != nullptr && maybe_fingerprinter_->has_value() ? &**maybe_fingerprinter_ : nullptr;
  uint64_t parsed_bytes = 0, reported_bytes = 0;
  std::string error;
  for (const std::string& bucket : database_.Buckets()) {
    std::string fault;
    const bool is_read = database_.Scan(bucket, &error, [&](std::string_view key, std::string_view value) {
      parsed_bytes += bbolt::kElementBytes + key.size() + value.size();
      if (parsed_bytes - reported_bytes >= kReportedBytesStep) ReportVerified(reported_bytes = parsed_bytes);
      if (bucket != "key") return true;
      BackupRecord record;
      if (!ReadRecord(key, value, &record))
        fault = "the record after revision " + std::to_string(summary_.revision) +
                " is not a valid key-value record";
      summary_.revision = record.revision;
      summary_.record_bytes += value.size();
      if (!fault.empty() || record.revision <= base_end_ || record.key.empty()) return fault.empty();
      if (fingerprinter != nullptr) AddToFingerprint(record, fingerprinter);
      if (on_record_) on_record_(record);
      return true;
    });
    if (!is_read) return error;
    if (!fault.empty()) return fault;
  }
  summary_.bytes = database_.bytes();
  if (fingerprinter != nullptr && !is_increment()) fingerprint_ = fingerprinter->GetFingerprint(summary_.end());
  return "";
}

BackupTotals BackupFile::ComputeTotals() const {
  uint32_t hash = 0;
  LiveKeys keys;
  for (const std::string& bucket : database_.Buckets()) {
    hash = kw_crc32c(hash, bucket.data(), bucket.size());
    Visit(bucket, [&](std::string_view key, std::string_view value) {
      hash = kw_crc32c(kw_crc32c(hash, key.data(), key.size()), value.data(), value.size());
      BackupRecord record;
      if (bucket == "key" && ReadRecord(key, value, &record) && !record.key.empty()) keys.Add(record);
    });
  }
  return {.hash = hash, .keys = keys.size()};
}

void BackupFile::Visit(std::string_view bucket,
                       const std::function<void(std::string_view, std::string_view)>& visit) const {
  if (!database_.Has(bucket)) return;
  std::string error;
  const bool is_read = database_.Scan(bucket, &error, [&](std::string_view key, std::string_view value) {
    visit(key, value);
    return true;
  });
  if (!is_read && read_error_.empty()) read_error_ = path_ + ": " + error;
  if (decryptor_) decryptor_->DropCache();  // A restore keeps all files of a chain open.
}

int64_t BackupFile::ReadEndRevision() const {
  int64_t end = std::max<int64_t>(base_end_, 1);
  const auto raise = [&end](std::string_view revision, std::string_view) {
    end = std::max(end, static_cast<int64_t>(BigEndian(revision)));
    return true;
  };
  Visit("meta", [&raise](std::string_view key, std::string_view value) {
    if (key == "scheduledCompactRev" || key == "finishedCompactRev") raise(value, "");
  });
  std::string error;
  const bool is_read = database_.ScanLeaf("key", &error, [](size_t children) { return children - 1; }, raise);
  if (!is_read && read_error_.empty()) read_error_ = path_ + ": " + error;
  return end;
}

bool BackupFile::HasLiveKey() const {
  absl::flat_hash_set<size_t> live_hashes;
  const auto apply = [&live_hashes](std::string_view key, std::string_view value) {
    BackupRecord record;
    if (!ReadRecord(key, value, &record) || record.key.empty()) return true;
    const size_t hash = std::hash<std::string_view>()(record.key);
    record.is_tombstone ? (void)live_hashes.erase(hash) : (void)live_hashes.insert(hash);
    return true;
  };
  std::string error;
  const bool is_read = database_.ScanLeaf("key", &error, [](size_t children) { return children - 1; }, apply) &&
                       (!live_hashes.empty() || database_.Scan("key", &error, apply));
  if (!is_read && read_error_.empty()) read_error_ = path_ + ": " + error;
  return !live_hashes.empty();
}

void BackupFile::VisitRecords(int64_t after, int64_t up_to,
                              const std::function<void(const BackupRecord&)>& visit) const {
  Visit("key", [&](std::string_view key, std::string_view value) {
    const auto revision = static_cast<int64_t>(BigEndian(key));
    BackupRecord record;
    if (revision > after && revision <= up_to && ReadRecord(key, value, &record) && !record.key.empty()) {
      visit(record);
    }
  });
}

std::optional<BackupProof> BackupFile::ReadProof() const {
  std::optional<BackupProof> proof;
  Visit("meta", [&](std::string_view key, std::string_view value) {
    if (key == BackupProof::kKey) proof = BackupProof::Decode(value);
  });
  // An etcd keeps the proof of the full backup from which it was restored.
  if (proof && proof->base.revision == 0) return std::nullopt;
  return proof;
}

StoreFingerprint BackupFile::ComputeFingerprint(int64_t compact_revision) const {
  if (fingerprint_ && compact_revision <= summary_.compact_revision) return *fingerprint_;
  Fingerprinter fingerprinter(std::max(compact_revision, summary_.compact_revision));
  VisitRecords(0, summary_.end(), [&](const BackupRecord& record) { AddToFingerprint(record, &fingerprinter); });
  return fingerprinter.GetFingerprint(summary_.end());
}

std::set<std::string> ReadBackupMembers(const BackupFile& file) {
  std::set<std::string> members;
  file.Visit("members", [&members](std::string_view, std::string_view value) {
    nlohmann::json member = nlohmann::json::parse(value, nullptr, /*allow_exceptions=*/false);
    if (!member.is_object() || !member["name"].is_string()) return;
    const auto name = member["name"].get<std::string>();
    members.insert(name);
    for (const nlohmann::json& url : member["peerURLs"]) {
      if (url.is_string()) members.insert(name + "=" + url.get<std::string>());
    }
  });
  return members;
}

uint32_t BackupFile::HashKv(int64_t revision) const {
  bool is_of_keyway = false;  // Its store lacks the empty record that marks a revision bump in the file.
  Visit("meta", [&](std::string_view key, std::string_view) { is_of_keyway |= key == EtcdFile::kFormatKey; });
  LiveKeys keys;
  const auto visit = [&](const std::function<void(const BackupRecord&)>& take) {
    Visit("key", [&](std::string_view key, std::string_view value) {
      if (is_of_keyway && value.empty()) return;
      BackupRecord record;
      if (ReadRecord(key, value, &record) && record.revision <= revision) take(record);
    });
  };
  visit([&](const BackupRecord& record) { keys.Add(record); });
  // Where no key is left, etcd takes that for a store without compaction.
  const bool has_key = keys.size() != 0;
  uint32_t hash = kw_crc32c(0, "key", 3);
  visit([&](const BackupRecord& record) {
    const bool is_kept = !record.is_tombstone && keys.IsCurrent(record);
    if (has_key && !is_kept && record.revision <= summary_.compact_revision) return;
    // Some versions keep this one, and some do not.
    if (record.is_tombstone && record.revision == summary_.compact_revision) return;
    hash = kw_crc32c(hash, record.revision_key.data(), record.revision_key.size());
    hash = kw_crc32c(hash, record.value.data(), record.value.size());
  });
  return hash;
}

bool LooksLikeBackup(const std::string& path) {
  std::ifstream file(path, std::ios::binary);
  std::string head(bbolt::kHeadBytes + sizeof bbolt::kMagic, '\0');
  file.read(head.data(), static_cast<std::streamsize>(head.size()));
  return IsBackupHead(head);
}

bool IsBackupHead(std::string_view head) {
  uint32_t magic = 0;
  if (head.size() < bbolt::kHeadBytes + sizeof magic) return false;
  std::memcpy(&magic, head.data() + bbolt::kHeadBytes, sizeof magic);
  return magic == bbolt::kMagic || head.starts_with(kIncrementMark) ||
         head.starts_with(kEncryptedBackupPrefix.substr(0, bbolt::kHeadBytes + sizeof magic));
}

bool CanProveFollows(const BackupFile& increment, const BackupFile& base) {
  return increment.ReadProof() && (!base.is_increment() || base.ReadProof());
}

namespace {

bool HasDataOfBase(const BackupFile& increment, const BackupFile& base) {
  if (increment.summary().end() < increment.base_end()) return false;
  if (!CanProveFollows(increment, base)) {
    return increment.RecordsAt(increment.base_end()) == base.RecordsAt(increment.base_end());
  }
  const StoreFingerprint source = increment.ReadProof()->base;
  if (base.is_increment()) return source.Matches(base.ReadProof()->end);
  return source.Matches(base.ComputeFingerprint(source.compact_revision));
}

}  // namespace

std::string CheckFollows(const BackupFile& increment, const BackupFile& base) {
  const std::string &path = increment.path(), end = std::to_string(increment.base_end());
  if (!increment.is_increment()) return path + " is a full backup, not an incremental one";
  if (increment.base_id() != base.id())
    return path + " is an incremental backup that does not follow " + base.path();
  const int64_t compacted = increment.summary().compact_revision;
  if (compacted > increment.base_end()) {
    return "the cluster was compacted up to revision " + std::to_string(compacted) + " since " + base.path() +
           ", which ends at " + end +
           ". An incremental backup would miss the revisions in between. Take a full backup";
  }
  const bool has_data_of_base = HasDataOfBase(increment, base);
  for (const BackupFile* const file : {&increment, &base}) {
    if (!file->read_error().empty()) return file->read_error();
  }
  if (!has_data_of_base) {
    return "the member's data at revision " + end + " differs from the end of " + base.path() +
           ". The member belongs to another cluster, or has not reached that revision yet, or its cluster was "
           "restored or recovered since. Take a full backup";
  }
  return "";
}

std::string BackupFile::RecordsAt(int64_t revision) const {
  std::string all;
  VisitRecords(revision - 1, revision,
               [&](const BackupRecord& record) { all.append(record.revision_key).append(record.value); });
  return all;
}

}  // namespace keyway
