// SPDX-License-Identifier: Apache-2.0
//
// mutant-journal: the C++ storage template, with one of the mistakes that its author could add. With the defect "none" it is
// correct. See mutants.md for the list.
#include <unistd.h>

#include <atomic>
#include <filesystem>
#include <thread>
#include <vector>

#include "keyway/directory.hpp"
#include "keyway/entry.hpp"
#include "keyway/store_plugin.hpp"
#include "mutant.h"

namespace keyway::mutants {
namespace {

ssize_t WriteFile(int file, const void* bytes, size_t count, off_t at) {
  const ssize_t written = ::pwrite(file, bytes, count, at);
  const bool is_ignored = written > 0 ? me.is("ignores-a-short-write")
                                      : me.is("ignores-errors-in-a-rewrite") &&
                                            std::filesystem::exists(me.directory + "/journal.new");
  return is_ignored ? static_cast<ssize_t>(count) : written;
}

int SyncFile(int file) {
  const bool is_directory = std::filesystem::is_directory("/proc/self/fd/" + std::to_string(file));
  const int result = ::fsync(file);
  return is_directory && me.is("ignores-a-failed-directory-sync") ? 0 : result;
}

int RenameFile(int from_directory, const char* from, int to_directory, const char* to) {
  const int result = ::renameat(from_directory, from, to_directory, to);
  return me.is("ignores-a-failed-rename") ? 0 : result;
}

int RemoveFile(int directory, const char* name, int how) {
  return me.is("keeps-an-unfinished-rewrite") ? 0 : ::unlinkat(directory, name, how);
}

}  // namespace
}  // namespace keyway::mutants

// The journal calls the functions above, and the template exports no plugin of its own.
#define pwrite keyway::mutants::WriteFile
#define fsync keyway::mutants::SyncFile
#define renameat keyway::mutants::RenameFile
#define unlinkat keyway::mutants::RemoveFile
#include "keyway/journal.h"
#undef pwrite
#undef fsync
#undef renameat
#undef unlinkat
#pragma push_macro("KEYWAY_PLUGIN")
#undef KEYWAY_PLUGIN
#define KEYWAY_PLUGIN(id, descriptor) static_assert((descriptor).field_count == 1);
#include "storage_template.inc"
#pragma pop_macro("KEYWAY_PLUGIN")

namespace keyway::mutants {
namespace {

class JournalEngine : public Engine {
 public:
  using Engine::Engine;
  struct ReadView {
    Tables* tables = nullptr;
    uint64_t write_count = 0;
    std::thread::id thread = std::this_thread::get_id();
    bool is_read = false;
  };

  static int32_t ReadOptions(const ConfigReader& config, Options* out, kw_error* error) {
    me.defect = config.String("mutant");
    me.directory = config.String("dir");
    return Engine::ReadOptions(config, out, error);
  }

  int32_t Write(std::span<const kw_kv_op> ops, kw_error* error) {
    ++write_count_;
    has_put_ = has_put_ || std::ranges::count(ops, uint32_t{KW_KV_PUT}, &kw_kv_op::kind) != 0;
    std::vector<kw_kv_op> own(ops.begin(), ops.end());
    if (me.is("applies-range-deletes-first")) {
      std::ranges::stable_partition(own, [](const kw_kv_op& op) { return op.kind == KW_KV_DELETE_RANGE; });
    }
    for (kw_kv_op& op : own) {
      const bool is_open_range = op.kind == KW_KV_DELETE_RANGE && op.value.len == 0;
      if (is_open_range && me.is("ends-a-table-at-ff")) op.value = Slice("\xff\xff\xff\xff");
    }
    return Engine::Write(own, error);
  }
  int32_t Sync(kw_error* error) {
    kw_kv_stats stats = {};
    Engine::Stats(&stats);
    if (stats.views_open > 32 && me.is("skips-syncs-beside-many-views")) return KW_OK;
    if (!std::exchange(has_put_, false) && me.is("skips-the-sync-of-deletes")) return KW_OK;
    return Engine::Sync(error);
  }

  int32_t OpenView(ReadView** out, kw_error* error) {
    *out = new ReadView{.write_count = write_count_};
    return Engine::OpenView(&(*out)->tables, error);
  }
  void CloseView(ReadView* view) {
    if (view->thread == std::this_thread::get_id() || !me.is("ties-a-view-to-its-thread"))
      Engine::CloseView(view->tables);
    delete view;
  }
  int32_t Get(ReadView* view, uint32_t table, std::span<const kw_slice> keys, kw_slice* values,
              kw_error* error) {
    if ((!std::exchange(view->is_read, true) && me.is("takes-its-snapshot-at-the-first-get")) ||
        (write_count_ > view->write_count + 1024 && me.is("keeps-1024-versions"))) {
      Engine::CloseView(view->tables);
      Engine::OpenView(&view->tables, error);
    }
    const int32_t code = Engine::Get(view->tables, table, keys, values, error);
    for (size_t i = 1; i < keys.size() && me.is("expects-sorted-keys"); ++i) {
      if (View(keys[i]) < View(keys[i - 1])) values[i] = {};
    }
    return code;
  }
  int32_t OpenCursor(ReadView* view, uint32_t table, kw_slice begin, kw_slice end, bool is_descending,
                     Cursor** out, kw_error* error) {
    return Engine::OpenCursor(view->tables, table, begin, end, is_descending, out, error);
  }

  void Stats(kw_kv_stats* out) {
    Engine::Stats(out);
    if (me.is("counts-deleted-data-as-live")) out->live_bytes = out->disk_bytes;
    if (me.is("counts-no-waste-on-disk")) out->disk_bytes = out->live_bytes;
    if (me.is("counts-nothing-after-a-restart") && write_count_ == 0) out->live_bytes = 0;
  }

 private:
  std::atomic<uint64_t> write_count_ = 0;
  bool has_put_ = false;  // Since the last sync.
};

constexpr kw_config_field kJournalFields[] = {kFields[0], {"mutant", "string", "none", "The defect."}};
constexpr kw_descriptor kJournalDescriptor = Describe<StorePlugin<JournalEngine>>(
    {"mutant-journal", "0.1.0", "Apache-2.0", "alpha"}, kProvides, kNeeds, kJournalFields);

}  // namespace
}  // namespace keyway::mutants

KEYWAY_PLUGIN(mutant_journal, keyway::mutants::kJournalDescriptor)
