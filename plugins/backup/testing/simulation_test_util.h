// SPDX-License-Identifier: Apache-2.0
//
// For tests: a destination in memory, and a cluster whose members run the plugin's parts against a fake kernel and a fake
// clock. The test's thread drives everything.
#pragma once

#include <gtest/gtest.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <map>
#include <memory>
#include <random>
#include <sstream>
#include <string>
#include <vector>

#include "keyway/history.h"
#include "plugins/backup/continuous/uploader.h"

namespace keyway::backup {

// What all clusters of a test share.
struct SimulatedWorld {
  SimulatedWorld() { EXPECT_NE(::mkdtemp(work_dir.data()), nullptr); }
  ~SimulatedWorld() { std::filesystem::remove_all(work_dir); }
  SimulatedWorld(const SimulatedWorld&) = delete;
  SimulatedWorld& operator=(const SimulatedWorld&) = delete;

  int64_t now_ms = 1'800'000'000'000;  // The true time.
  std::mt19937_64 random;
  // Thousands of files are synced, which costs nothing in memory.
  std::string work_dir =
      (::access("/dev/shm", W_OK) == 0 ? "/dev/shm/" : testing::TempDir()) + "keyway-backup-XXXXXX";

  std::map<std::string, std::string> files;
  int64_t request_count = 0;
  double failure_rate = 0;
  int64_t down_until_ms = 0;
  bool is_locked = false;
  std::string archived;  // The name of a file that cannot be read.
  // Calls to the destination and to the kernel count this down. Then the next `failing_call_count` of them fail.
  int64_t calls_until_failure = 0, failing_call_count = 0;

  bool FailsCall() {
    if (calls_until_failure-- > 0 || failing_call_count == 0) return false;
    --failing_call_count;
    return true;
  }
  bool Draw(double probability) { return std::bernoulli_distribution(probability)(random); }
  int64_t DrawBelow(int64_t limit) { return static_cast<int64_t>(random() % static_cast<uint64_t>(limit)); }
};

// It counts requests as a bucket does.
class SimulatedPlace final : public BackupPlace {
 public:
  using Code = PlaceStatus::Code;
  SimulatedPlace(SimulatedWorld* world, bool may_fail) : world_(*world), may_fail_(may_fail) {}

  PlaceStatus List(const ListRange& range, std::vector<File>* out) override {
    out->clear();
    for (auto at = world_.files.lower_bound(std::max(range.prefix, range.start_after));
         at != world_.files.end() && at->first.starts_with(range.prefix) && out->size() < range.count_max;
         ++at) {
      if (range.Includes(at->first)) out->push_back({at->first, at->second.size()});
    }
    world_.request_count += std::max<int64_t>(std::ssize(*out) - 1, 0) / 1000;
    return Request();
  }
  // The response to an upload can be lost too.
  PlaceStatus Take(const std::string& path, const std::string& name) override {
    if (PlaceStatus status = Request(); !status.ok()) return status;
    std::ostringstream bytes;
    bytes << std::ifstream(path).rdbuf();
    world_.files[name] = bytes.str();
    ::unlink(path.c_str());
    return Request();
  }
  PlaceStatus Open(const std::string& name, const std::string& /*download_dir*/, int* file) override {
    std::string bytes;
    if (PlaceStatus status = ReadRange(name, 0, SIZE_MAX, &bytes); !status.ok()) return status;
    *file = ::memfd_create("backup", MFD_CLOEXEC);
    if (::pwrite(*file, bytes.data(), bytes.size(), 0) == std::ssize(bytes)) return {};
    return PlaceStatus::FromErrno(name, errno);
  }
  PlaceStatus ReadRange(const std::string& name, uint64_t offset, size_t count, std::string* out) override {
    if (PlaceStatus status = Request(); !status.ok()) return status;
    const auto file = world_.files.find(name);
    if (file == world_.files.end()) return {Code::kMissing, name + " is missing"};
    if (name == world_.archived) return {Code::kArchived, name + " is archived"};
    *out = file->second.substr(std::min(offset, file->second.size()), count);
    return {};
  }
  PlaceStatus ReadEnd(const std::string& name, size_t count, std::string* out) override {
    PlaceStatus status = ReadRange(name, 0, SIZE_MAX, out);
    out->erase(0, out->size() - std::min(out->size(), count));
    return status;
  }
  PlaceStatus Remove(const std::string& name) override {
    if (PlaceStatus status = Request(); !status.ok()) return status;
    if (world_.is_locked) return {Code::kLocked, name + " is locked"};
    world_.files.erase(name);
    return {};
  }

 private:
  PlaceStatus Request() {
    ++world_.request_count;
    const bool fails =
        may_fail_ && (world_.now_ms < world_.down_until_ms || world_.Draw(world_.failure_rate));
    return world_.FailsCall() || fails ? PlaceStatus{Code::kTemporary, "the request failed"} : PlaceStatus();
  }

  SimulatedWorld& world_;
  const bool may_fail_;
};

class SimulatedCluster {
 public:
  static constexpr uint64_t kClusterId = 0xc1;
  static constexpr int64_t kKeyCount = 4;

  // The put of revision N writes the key N % kKeyCount.
  struct Write {
    int64_t time_ms = 0;
    std::string record;
  };
  // The writes that the cluster served until a fork.
  struct PastFork {
    int64_t time_ms = 0;
    std::vector<Write> writes;
  };
  // The contents of the members' disks.
  struct Image {
    uint64_t cluster_id = 0;
    HistoryRecord history;
    std::vector<Write> writes;
    uint64_t raft_index = 0;
    std::vector<uint64_t> incarnations;
  };
  struct Member {
    SimulatedCluster* cluster = nullptr;
    kw_host host = {};
    kw_node_state state = {};
    int64_t clock_step_ms = 0;
    int64_t held_revision = 0;
    std::map<std::string, uint64_t> metrics;
    std::unique_ptr<BackupParts> parts;
  };

  SimulatedCluster(SimulatedWorld* world, size_t size, const Options& options)
      : options(options), members(size), world_(*world) {
    history.push_back({.id = world_.random(), .derived_id = 1, .kind = ForkKind::kBootstrap});
    for (size_t i = 0; i < size; ++i) {
      members[i] = {.cluster = this, .host = {.self = &members[i], .get = GetService}};
      members[i].state = {.cluster_id = kClusterId, .member_id = i + 1, .revision = 1, .serving = 1};
      incarnations_.push_back(world_.random());
      Restart(i);
    }
    Elect(0);
  }

  SimulatedCluster(SimulatedWorld* world, const Image& image, const Options& options)
      : SimulatedCluster(world, image.incarnations.size(), options) {
    history = image.history;
    writes = image.writes;
    raft_index_ = image.raft_index + 1;
    incarnations_ = image.incarnations;
    for (Member& member : members) member.state.cluster_id = image.cluster_id;
  }

  [[nodiscard]] Image TakeImage() const {
    return {members[0].state.cluster_id, history, writes, raft_index_, incarnations_};
  }
  [[nodiscard]] int64_t revision() const { return std::ssize(writes) - 1; }
  Member& leader() { return members[members[0].state.leader_id - 1]; }

  void Put() {
    const int64_t next = revision() + 1;
    const std::string value = std::to_string(world_.random());
    std::string record = {'\x0a', 1, static_cast<char>('a' + (next % kKeyCount))};
    const int64_t version = ((next - 2) / kKeyCount) + 1;
    for (const auto& [tag, number] :
         {std::pair('\x10', 2 + ((next - 2) % kKeyCount)), {'\x18', next}, {'\x20', version}}) {
      history_coding::PutNumber(&(record += tag), static_cast<uint64_t>(number));
    }
    writes.push_back({world_.now_ms, record + '\x2a' + static_cast<char>(value.size()) + value});
    ++raft_index_;
  }
  void Compact() { compact_revision_ = std::max(compact_revision_, revision() - kKeyCount); }
  void Elect(size_t at) {
    ++raft_index_;
    for (Member& member : members) {
      member.state.leader_id = at + 1;
      ++member.state.raft_term;
    }
  }
  void Restart(size_t at) {
    Member& member = members[at];
    member.parts.reset();
    member.metrics.clear();
    member.parts = std::make_unique<BackupParts>(
        Context{.host = &member.host,
                .node = &member.state,
                .live_options = &options,
                .to = "s3://simulated",
                .work_dir = world_.work_dir,
                .open_destination = [this](int) { return std::make_unique<SimulatedPlace>(&world_, true); },
                .full_backup_launch = std::launch::deferred,
                .log = Logger(&member.host),
                .clock = Clock(&member.host),
                .metrics = Metrics(&member.host, options.Get()->is_continuous)});
  }
  // Loses the last writes and reuses their revisions, as force_new_cluster can.
  void ForkWithLoss() {
    const int64_t last = std::max({revision() - world_.DrawBelow(kKeyCount), compact_revision_,
                                   history.back().fork_revision, int64_t{1}});
    forks.push_back({world_.now_ms, writes});
    writes.resize(static_cast<size_t>(last) + 1);
    history.push_back({.id = world_.random(),
                       .derived_id = world_.random(),
                       .kind = ForkKind::kForced,
                       .fork_revision = last,
                       .start_revision = last});
    for (size_t at = 0; at < members.size(); ++at) Restart(at);
    Elect(0);
  }

  void TickMember(Member* member) const {
    member->state.revision = revision();
    member->parts->hold.Tick();
    member->parts->uploader.Tick();
    member->parts->upkeep.Tick();
  }
  void Tick() {
    int64_t free_revision = compact_revision_;
    for (Member& member : members) {
      TickMember(&member);
      if (member.held_revision != 0) free_revision = std::min(free_revision, member.held_revision);
    }
    complete_revision_ = std::max(complete_revision_, free_revision);
  }

  LiveValue<Options> options;
  HistoryRecord history;
  std::vector<Write> writes = std::vector<Write>(2);  // By revision.
  std::vector<PastFork> forks;
  std::map<std::string, int> event_counts;
  std::vector<Member> members;
  bool is_majority_wrong = false;  // The leader's clock counts as the cluster's, as on a lone member.

 private:
  struct Reply : kw_reply {
    kw_snapshot snapshot_storage = {};
    kw_revision_times times_storage = {};
    kw_status status_storage = {};
    kw_member member = {};
    kw_rule rule = {};
    kw_member_report report = {};
    std::vector<kw_snapshot_record> records;
    std::vector<kw_revision_time> notes;
    std::string text;
  };

  static Member& GetMember(const kw_host* host) { return *static_cast<Member*>(host->self); }
  static uint64_t GetNs(const kw_host* host, int64_t offset_ms) {
    return static_cast<uint64_t>(GetMember(host).cluster->world_.now_ms + offset_ms) * 1'000'000;
  }
  static const void* GetService(const kw_host* /*host*/, const char* id) {
    static const kw_kernel kKernel = {.submit = [](const kw_host* host, kw_request* const* requests, size_t) {
      static const kw_error kFailure = {.code = KW_UNAVAILABLE};
      if (GetMember(host).cluster->world_.FailsCall())
        return requests[0]->done(requests[0], KW_UNAVAILABLE, &kFailure, nullptr);
      requests[0]->done(requests[0], KW_OK, nullptr,
                        GetMember(host).cluster->Respond(&GetMember(host), *requests[0]));
    }};
    static const kw_clock kClock = {
        .mono_ns = [](const kw_host* host) { return GetNs(host, -1'799'000'000'000); },
        .wall_ns = [](const kw_host* host) { return GetNs(host, GetMember(host).clock_step_ms); }};
    static const kw_log kLog = {.write = [](const kw_host* host, uint32_t, const char* event, const kw_field*,
                                            size_t) { ++GetMember(host).cluster->event_counts[event]; }};
    static const kw_metrics kMetrics = {.cell = [](const kw_host* host, uint32_t, const char* name,
                                                   const char*, const kw_field*,
                                                   size_t) { return &GetMember(host).metrics[name]; }};
    const std::string_view name = id;
    if (name == KW_KERNEL) return &kKernel;
    if (name == KW_CLOCK) return &kClock;
    return name == KW_LOG ? static_cast<const void*>(&kLog) : &kMetrics;
  }

  kw_reply* Respond(Member* member, const kw_request& request) {
    auto* const reply = new Reply{};
    reply->release = [](kw_reply* self) { delete static_cast<Reply*>(self); };
    reply->member_id = member->state.member_id;
    reply->raft_term = member->state.raft_term;
    reply->status_storage.leader = member->state.leader_id;
    reply->status = &reply->status_storage;
    if (request.kind == KW_REQ_SNAPSHOT)
      FillSnapshot(member, reinterpret_cast<const kw_snapshot_request&>(request), reply);
    if (request.kind == KW_REQ_REVISION_TIMES)
      FillTimes(reinterpret_cast<const kw_times_request&>(request), reply);
    if (request.kind == KW_REQ_INSPECT_CLUSTER) FillReport(reply);
    return reply;
  }

  void FillSnapshot(Member* member, const kw_snapshot_request& request, Reply* reply) {
    const auto id = static_cast<int64_t>(request.id);
    const int64_t first = std::max({(request.snapshot_flags & KW_SNAPSHOT_SINCE) != 0 ? id : 0,
                                    complete_revision_ - kKeyCount + 1, int64_t{2}});
    if ((request.snapshot_flags & KW_SNAPSHOT_HOLD) != 0) {
      member->held_revision = id;
    } else {
      for (int64_t at = first; at <= revision(); ++at) {
        reply->records.push_back({.revision = at, .record = Slice(writes[static_cast<size_t>(at)].record)});
      }
    }
    reply->member.id = member->state.member_id;
    reply->members = &reply->member;
    reply->member_count = 1;
    reply->text = EncodeHistory(history);
    reply->snapshot_storage = {.size = sizeof(kw_snapshot),
                               .is_last = 1,
                               .id = 1,
                               .raft_index = raft_index_,
                               .raft_term = 1,
                               .revision = revision(),
                               .compact_revision = compact_revision_,
                               .records = reply->records.data(),
                               .record_count = reply->records.size(),
                               .cluster_version = 6,
                               .complete_revision = complete_revision_,
                               .lineage = history.size(),
                               .incarnations = incarnations_.data(),
                               .incarnation_count = incarnations_.size(),
                               .history = Slice(reply->text)};
    reply->snapshot_storage.record_count_max = reply->records.size();
    for (const kw_snapshot_record& record : reply->records) {
      reply->snapshot_storage.record_bytes_max += record.record.len;
    }
    reply->rule = {KW_RULE_HISTORY, 0, Slice(kHistoryRuleName), Slice(reply->text)};
    reply->snapshot_storage.rules = &reply->rule;
    reply->snapshot_storage.rule_count = 1;
    reply->snapshot = &reply->snapshot_storage;
  }

  void FillTimes(const kw_times_request& request, Reply* reply) {
    for (int64_t at = request.after_revision; at < revision(); ++at) {
      const auto time_us = static_cast<uint64_t>(writes[static_cast<size_t>(at) + 1].time_ms) * 1000;
      reply->notes.push_back({at + 1, time_us, time_us});
    }
    const int64_t step_ms = is_majority_wrong ? leader().clock_step_ms : 0;
    reply->times_storage = {.entries = reply->notes.data(),
                            .entry_count = reply->notes.size(),
                            .now_us = static_cast<uint64_t>(world_.now_ms + step_ms) * 1000,
                            .is_now_uncertain = step_ms != 0 ? 1U : 0U};
    reply->times = &reply->times_storage;
  }

  void FillReport(Reply* reply) {
    for (const auto& [name, value] : leader().metrics) {
      if (!name.ends_with("_revision") && !name.ends_with("uploader") && !name.ends_with("bytes") &&
          !name.ends_with("unsaved_seconds"))
        continue;  // Followers read no others.
      reply->text += (reply->text.empty() ? R"({"metrics":[{"name":")" : R"(,{"name":")") + name +
                     R"(","value":)" + std::to_string(value) + "}";
    }
    reply->text += "]}";
    reply->member.id = leader().state.member_id;
    reply->report = {.state = KW_REPORT_OK, .json = Slice(reply->text)};
    reply->members = &reply->member;
    reply->reports = &reply->report;
    reply->member_count = 1;
  }

  SimulatedWorld& world_;
  std::vector<uint64_t> incarnations_;
  uint64_t raft_index_ = 1;
  int64_t compact_revision_ = 0;
  int64_t complete_revision_ = 0;  // The holds keep the records from this revision on.
};

}  // namespace keyway::backup
