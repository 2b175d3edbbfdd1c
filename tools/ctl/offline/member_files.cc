// SPDX-License-Identifier: Apache-2.0
#include "offline/member_files.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <functional>
#include <thread>

#include "cli/context.h"
#include "host/common/directory_swap.h"
#include "host/common/installation.h"
#include "host/common/member_summary.h"
#include "output/json.h"
#include "keyway/key_source.hpp"
#include "layout/disk_files.h"
#include "layout/engine_files.h"
#include "layout/work_directories.h"
#include "offline/master_keys.h"
#include "output/progress.h"

namespace keyway::ctl {
namespace {

namespace fs = std::filesystem;

constexpr char kLock[] = "LOCK";  // Of each directory: who has it open holds it.
// Beside a store: the damaged ones that were replaced, or a copy that was interrupted. No node opens them.
const std::string kLeftByRecovery = std::string("storage") + layout::kRecoveryInfix;

std::string Why(const fs::path& path) { return path.string() + ": " + std::strerror(errno); }

constexpr off_t kCopyStepBytes = 8 << 20;
using OnCopied = std::function<void(uint64_t bytes)>;

// Returns about as many bytes as CopyDirectory() copies.
uint64_t MeasureFilesToCopy(const fs::path& directory) {
  uint64_t bytes = 0;
  std::error_code code;
  for (fs::recursive_directory_iterator at(directory, code), end; !code && at != end; at.increment(code)) {
    if (at.depth() == 0 && IsSetAsideName(at->path().filename().string())) at.disable_recursion_pending();
    struct stat status = {};
    if (::stat(at->path().c_str(), &status) != 0 || !S_ISREG(status.st_mode)) continue;
    bytes += static_cast<uint64_t>(std::min<off_t>(status.st_size, status.st_blocks * 512));
  }
  return bytes;
}

// Without its holes: the log's segments and a store are made larger than what they hold.
std::string CopyFile(const fs::path& from, const fs::path& to, const OnCopied& on_copied) {
  const layout::OpenFile in(from, O_RDONLY), out(to, O_WRONLY | O_CREAT | O_EXCL);
  if (in.get() < 0) return Why(from);
  if (out.get() < 0) return Why(to);
  const off_t size = ::lseek(in.get(), 0, SEEK_END);
  if (size < 0) return Why(from);
  if (::ftruncate(out.get(), size) != 0) return Why(to);
  for (off_t at = ::lseek(in.get(), 0, SEEK_DATA), hole = 0; at >= 0; at = ::lseek(in.get(), at, SEEK_DATA)) {
    hole = ::lseek(in.get(), at, SEEK_HOLE);
    if (::lseek(out.get(), at, SEEK_SET) < 0) return Why(to);
    while (at < hole) {
      const auto step_bytes = static_cast<size_t>(std::min(hole - at, kCopyStepBytes));
      const ssize_t count = ::sendfile(out.get(), in.get(), &at, step_bytes);
      if (count <= 0) return Why(from) + ", while it was copied to " + to.string();
      // The engine syncs the copy later, and must not find gigabytes of dirty pages then.
      ::sync_file_range(out.get(), at - count, count, SYNC_FILE_RANGE_WRITE);
      on_copied(static_cast<uint64_t>(count));
    }
  }
  return errno == ENXIO ? "" : Why(from);  // So it says that no more data come.
}

std::string CopyDirectory(const fs::path& from, const fs::path& to, const OnCopied& on_copied) {
  const layout::OpenFile lock(from / kLock, O_RDONLY);
  if (lock.get() < 0 && errno != ENOENT) return Why(from / kLock);
  if (lock.get() >= 0 && ::flock(lock.get(), LOCK_SH | LOCK_NB) != 0) {
    return from.string() + " is in use by a running node. Stop the node, or back it up with --endpoints";
  }
  std::error_code code;
  std::string error;
  fs::create_directory(to, code);  // This must fail once a signal has deleted the parent.
  if (code) return to.string() + ": " + code.message();
  for (fs::recursive_directory_iterator at(from, code), end; !code && error.empty() && at != end;
       at.increment(code)) {
    const fs::path copy = to / at->path().lexically_relative(from);
    if (at.depth() == 0 && IsSetAsideName(at->path().filename().string())) {
      at.disable_recursion_pending();
    } else if (at->is_directory()) {
      fs::create_directory(copy, code);
    } else if (at->path().filename() != kLock) {
      error = CopyFile(at->path(), copy, on_copied);
    }
  }
  return code ? from.string() + ": " + code.message() : error;
}

// An encrypted store has the engine's files in a subdirectory, which an unfinished conversion names differently.
std::string FindEngineOfStore(const fs::path& store) {
  std::string_view engine = layout::FindShippedEngine(store);
  for (const char* const below : {KW_ENCRYPTED_DATA_DIR, entry_names::kEncrypting, entry_names::kDecrypted}) {
    if (engine.empty() && IsEncryptedDirectory(store)) engine = layout::FindShippedEngine(store / below);
  }
  return std::string(engine);
}

// Formats a section of a base configuration without its option `dir`.
std::string FormatBaseSection(const base_config::Section& section) {
  std::string text = "[" + section.name + "]\n";
  for (const base_config::Option& option : section.options) {
    if (option.key != "dir") text += option.key + " = " + option.literal + "\n";
  }
  return text;
}

// Finds the sections [storage] and [log] for the default layout of `data`. Files do not name a third-party plugin, so that
// comes from the distribution or from the base file of keyway-etcd. Returns an error text.
std::string FindDataSections(const fs::path& data, std::string* out) {
  std::error_code code;
  std::string stores;
  for (const auto& entry : fs::directory_iterator(data, code)) {
    const std::string name = entry.path().filename();
    if (name.starts_with(kLeftByRecovery) || FindEngineOfStore(entry.path()).empty()) continue;
    stores += (stores.empty() ? "" : " and ") + name;
  }
  if (code) return "cannot be read: " + code.message();
  if (!stores.empty() && stores != "storage") return "holds " + stores;
  if (stores.empty() && (fs::is_empty(data / "storage", code) || code)) return "holds no store in the subdirectory storage";
  if (!fs::is_directory(data / "log", code)) return "holds storage, but no log";
  const char* const base_file = std::getenv(base_config::kPathVariable);
  base_config::BaseConfig base;
  const absl::Status status = base_config::Load(FindInstallationRoot(), base_file == nullptr ? "" : base_file, &base);
  if (!status.ok()) return "cannot be opened: " + MessageOf(status);
  const std::string shipped = FindEngineOfStore(data / "storage");
  const base_config::Section* const storage = base.Find("storage");
  const std::string configured = storage == nullptr ? "storage-lmdb" : storage->GetPlugin();
  if (shipped.empty() && (configured == "storage-lmdb" || configured == "storage-rocksdb")) {
    return "holds no store of a bundled engine, and may belong to a third-party engine";
  }
  const bool uses_base = storage != nullptr && (shipped.empty() || shipped == configured);
  *out = uses_base ? FormatBaseSection(*storage) : "[storage]\nplugin = \"" + shipped + "\"\n";
  if (const base_config::Section* const log = base.Find("log")) *out += FormatBaseSection(*log);
  return "";
}

}  // namespace

std::string CheckNotInUse(const std::string& directory) {
  const fs::path path = fs::path(directory) / kLock;
  const layout::OpenFile lock(path, O_RDONLY);
  const bool is_locked = lock.get() >= 0 && ::flock(lock.get(), LOCK_SH | LOCK_NB) != 0;
  return is_locked ? path.string() + ": locked: another process uses this directory. Stop the node first" : "";
}

std::string FinishInterruptedSwap(const std::string& data_directory, const std::string& store, const std::string& log) {
  return MessageOf(DirectorySwap({{"storage", store, ""}, {"log", log, ""}}, data_directory).FinishCommitted());
}

std::string ConfigOfDirectory(const std::string& directory, std::string* out) {
  const std::string unfinished = FinishInterruptedSwap(directory, directory + "/storage", directory + "/log");
  if (!unfinished.empty()) return unfinished;
  std::error_code code;
  const fs::path data = fs::canonical(directory, code);
  std::string sections;
  const std::string fault = code ? "cannot be read: " + code.message() : FindDataSections(data, &sections);
  if (!fault.empty()) return directory + " " + fault + ". Specify the member's configuration with --config FILE";
  *out = "[node]\nname = \"recovered\"\ndata_dir = " + Json(data.string()).dump() +
         "\n[cluster.members]\nrecovered = \"http://127.0.0.1:1\"\n" + sections;
  if (!IsEncryptedDirectory(data / "storage") && !IsEncryptedDirectory(data / "log")) return "";
  const kw_keys* keys = nullptr;
  if (std::string error = GetMasterKeys(&keys); !error.empty()) return error;
  return keys == nullptr ? ExplainMissingKey(directory) : AppendEncryptionSection(out);
}

namespace {

// Blocks the signals that stop this program, and returns them.
sigset_t BlockStops() {
  sigset_t stops;
  sigemptyset(&stops);
  for (const int signal : {SIGINT, SIGTERM, SIGHUP}) {
    struct sigaction now = {};
    const bool is_ignored = ::sigaction(signal, nullptr, &now) == 0 && now.sa_handler == SIG_IGN;
    if (!is_ignored) sigaddset(&stops, signal);  // Else sigwait() would take it all the same.
  }
  pthread_sigmask(SIG_BLOCK, &stops, nullptr);
  return stops;
}

// It has all that clients have stored: it is deleted as well if somebody stops this program.
void DeleteWhenStopped(const std::string& place, const sigset_t& stops) {
  std::thread([stops, place] {
    int signal = 0;
    sigwait(&stops, &signal);
    std::error_code code;
    // Somebody may be writing there yet.
    for (int tries = 0; tries < 100 && fs::exists(place, code); ++tries) fs::remove_all(place, code);
    pthread_sigmask(SIG_UNBLOCK, &stops, nullptr);
    std::raise(signal);
  }).detach();
}

}  // namespace

MemberCopy::~MemberCopy() {
  std::error_code ignored;
  if (is_made_) fs::remove_all(place_, ignored);
}

std::string MemberCopy::Make() {
  std::error_code code;
  ::umask(077);  // It has all that clients have stored.
  const sigset_t stops = BlockStops();  // A signal must not arrive between the directory and its clean-up.
  is_made_ = fs::create_directory(place_, code);
  if (!is_made_) {
    pthread_sigmask(SIG_UNBLOCK, &stops, nullptr);
    return place_ + ": " + (code ? code.message() : "File exists") +
           ". The export needs this directory for a temporary copy of the data. Choose another file name, or "
           "delete the directory if an interrupted export left it";
  }
  DeleteWhenStopped(place_, stops);
  Progress progress;
  uint64_t copied_bytes = 0;
  const uint64_t total_bytes = MeasureFilesToCopy(store_) + MeasureFilesToCopy(log_);
  const OnCopied on_copied = [&](uint64_t bytes) { progress.Report("copying", copied_bytes += bytes, total_bytes); };
  const std::string error = CopyDirectory(store_, fs::path(place_) / "storage", on_copied);
  return error.empty() ? CopyDirectory(log_, fs::path(place_) / "log", on_copied) : error;
}

bool MemberCopy::IsEncrypted() const { return IsEncryptedDirectory(store_) || IsEncryptedDirectory(log_); }

std::string MemberCopy::ReadConfig(const std::string& data_directory, const std::string& config_file) {
  if (config_file.empty()) {
    store_ = data_directory + "/storage";
    log_ = data_directory + "/log";
    return ConfigOfDirectory(data_directory, &config_);
  }
  const auto member = ReadMemberSummary(config_file, data_directory);
  if (!member.ok()) return MessageOf(member.status());
  store_ = member->store_dir;
  log_ = member->log_dir;
  config_ = member->relocatable_text;
  return store_.empty() || log_.empty()
             ? "the [storage] or [log] plugin has no option `dir`, so its files cannot be copied"
             : FinishInterruptedSwap(member->data_dir, store_, log_);
}

}  // namespace keyway::ctl
