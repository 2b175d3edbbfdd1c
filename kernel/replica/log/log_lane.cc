// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/log/log_lane.h"

#include <utility>

#include "keyway/crc32c.h"

namespace keyway::core {

int32_t ReadEntries(const LogPlugin& log, uint64_t begin, uint64_t end, size_t bytes_max,
                    std::vector<raft::Entry>* entries, std::string* error) {
  kw_log_batch* batch = nullptr;
  kw_error failure{};
  failure.size = sizeof failure;
  int32_t code = log.table->read(log.plugin, begin, end, bytes_max, &batch, &failure);
  if (code != KW_OK) {
    *error = failure.text;
    return code;
  }
  for (size_t i = 0; i < batch->entry_count; ++i) {
    const kw_log_entry& entry = batch->entries[i];
    if (entry.index != begin + i || kw_crc32c(0, entry.data.ptr, entry.data.len) != entry.crc32c) {
      *error = "log entry " + std::to_string(begin + i) + " is corrupt: its index or checksum does not match";
      code = KW_DATA_LOSS;
      break;
    }
    entries->push_back({entry.index, entry.term, static_cast<raft::EntryKind>(entry.kind), entry.crc32c,
                        SharedBytes::Copy(ToView(entry.data))});
  }
  batch->release(batch);
  return code;
}

bool ReadLogUsage(const LogPlugin& log, uint64_t bytes_max, kw_log_usage* usage) {
  *usage = {};
  usage->size = sizeof *usage;
  kw_error failure{};
  failure.size = sizeof failure;
  return log.table->usage != nullptr && log.table->usage(log.plugin, bytes_max, usage, &failure) == KW_OK;
}

bool LogLane::IsWritten(const LogJob& job) {
  if (job.code != KW_OK) {
    self_->Fail("the log cannot be written: " + job.error, job.reason);
  }
  return !self_->failed();
}

void LogLane::Append(raft::Append append) {
  auto job = std::make_unique<LogJob>();
  job->entries = std::move(append.entries);
  if (append.hard_state.has_value()) {
    const raft::HardState& state = *append.hard_state;
    job->hard_state = kw_hard_state{state.term, state.vote, state.commit};
  }
  self_->background->BeginAppend();
  job->on_complete = [this, seq = append.seq](LogJob* done) {
    self_->background->EndAppend();
    if (IsWritten(*done)) raft_->OnDurable(seq);
  };
  executor_->Submit(Lane::kLog, std::move(job));
}

void LogLane::WriteBootstrap(const raft::InitialState& log, std::function<void()> then) {
  auto job = std::make_unique<LogJob>();
  job->entries = log.entries;
  job->hard_state = kw_hard_state{log.hard_state.term, log.hard_state.vote, log.hard_state.commit};
  job->on_complete = [this, then = std::move(then)](LogJob* done) {
    if (IsWritten(*done)) then();
  };
  executor_->Submit(Lane::kLog, std::move(job));
}

void LogLane::Read(const raft::LogRead& read) {
  struct Result {
    std::vector<raft::Entry> entries;
    int32_t code = KW_OK;
    std::string error;
  };
  auto result = std::make_shared<Result>();
  executor_->Run(
      Lane::kRead,
      [log = log_, read, result] {
        result->code =
            ReadEntries(log, read.begin, read.end, read.bytes_max, &result->entries, &result->error);
      },
      [this, read, result] {
        // Raft notices a truncation by itself, and repeats the read after a shortage. Any other error may be permanent.
        const int32_t code = result->code;
        if (code == KW_OK || code == KW_OUT_OF_RANGE || code == KW_RESOURCE_EXHAUSTED || code == KW_UNAVAILABLE) {
          return raft_->OnLogRead(read.peer, read.begin, std::move(result->entries));
        }
        Log(self_->logger, KW_LOG_ERROR, "log_damaged",
            {{"error", std::string_view(result->error)}, {"sends_snapshot_to", HexId(read.peer)}});
        raft_->OnLogDamaged(read.peer, read.begin);
      });
}

void LogLane::TruncatePrefix(uint64_t first_kept) {
  auto job = std::make_unique<LogJob>();
  job->op = LogJob::Kind::kTruncatePrefix;
  job->index = first_kept;
  job->on_complete = [this, first_kept](LogJob* done) {
    if (IsWritten(*done)) self_->rare_metrics.SetLogFirst(first_kept);
  };
  executor_->Submit(Lane::kLog, std::move(job));
}

void LogLane::Reset(uint64_t index, uint64_t term, std::function<void()> then) {
  auto job = std::make_unique<LogJob>();
  job->op = LogJob::Kind::kReset;
  job->index = index;
  job->term = term;
  job->on_complete = [this, index, then = std::move(then)](LogJob* done) {
    if (!IsWritten(*done)) return;
    self_->rare_metrics.SetLogFirst(index + 1);
    then();
  };
  executor_->Submit(Lane::kLog, std::move(job));
}

}  // namespace keyway::core
