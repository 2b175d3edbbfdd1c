// SPDX-License-Identifier: Apache-2.0
#include "uploader.h"

#include <unistd.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstring>
#include <map>
#include <nlohmann/json.hpp>
#include <utility>
#include <vector>

#include "backup/encrypted_file.h"
#include "chain_index.h"
#include "destination.h"
#include "keyway/cipher.hpp"
#include "keyway/slice.hpp"

namespace keyway::backup {
namespace {

// Returns the metrics of a member's report by name. It throws if the report is malformed.
std::map<std::string, int64_t> ParseReportedMetrics(std::string_view report) {
  constexpr double kValueMax = 0x1p62;
  const nlohmann::json parsed = nlohmann::json::parse(report);
  std::map<std::string, int64_t> values;
  for (const nlohmann::json& metric : parsed.at("metrics")) {
    const double value = std::clamp(metric.value("value", 0.0), 0.0, kValueMax);
    values[metric.at("name").get<std::string>()] = static_cast<int64_t>(value);
  }
  return values;
}

}  // namespace

Uploader::Uploader(const Parts& parts)
    : parts_(parts), context_(*parts.context), place_(context_.open_destination(context_.stop)) {}

void Uploader::Tick() {
  if (is_last_tick_) return;
  is_last_tick_ = is_stopping_;
  const absl::Status applied = is_last_tick_ ? context_.AwaitAcknowledgedWrites() : absl::OkStatus();
  if (is_last_tick_) parts_.hold->Tick();  // The applied index must include every acknowledged write.
  absl::Status status = RunIfDue();
  if (!is_last_tick_) return;
  status.Update(applied);
  if (status.ok() && is_uploading_ && !session_)
    status = absl::UnavailableError("the full backup has not finished");
  last_status_.set_value(std::move(status));
}

void Uploader::UploadLastChanges() {
  constexpr std::chrono::seconds kWaitMax{3};
  if (!context_.options().is_continuous) return;
  absl::Status status;
  if (context_.IsUploader()) {
    std::future<absl::Status> result = last_status_.get_future();
    is_stopping_ = true;
    status = result.wait_for(kWaitMax) == std::future_status::ready
                 ? result.get()
                 : absl::DeadlineExceededError("it did not finish in time");
  } else if (has_no_successor_ && parts_.lag->HasUnsavedRevisions()) {
    status = absl::UnavailableError(
        "this member lost its leadership before the upload, and knows of no other leader");
  }
  if (status.ok()) return;
  context_.log.Warn("backup_last_upload_failed",
                    {{"to", context_.to}, {"reason", std::string(status.message())}});
}

absl::Status Uploader::RunIfDue() {
  if (Load(context_.node->closed) == KW_CLOSED_WAITING) witness_.Tick();
  if (Load(context_.node->serving) == 0) return absl::OkStatus();
  if (serving_since_ms_ == 0) {
    serving_since_ms_ = context_.MonoMs();
    // A crash may have left them in clear text, and this member may never upload again.
    for (const char* kind : {"", ".step", ".merge"}) {
      const std::string path = context_.ClearPartPath(kind);
      if (context_.is_directory()) RemoveFile(context_.to + path.substr(path.rfind('/')), context_.stop);
    }
  }
  // With members = "all", an election does not change who writes this member's chain.
  const uint64_t term = context_.options().is_on_all ? 0 : Load(context_.node->raft_term);
  const bool is_uploader = context_.IsUploader();
  if (std::exchange(term_, term) != term || is_uploader != is_uploading_) Resign();
  is_uploading_ = is_uploader;
  if (is_uploader || Load(context_.node->leader_id) != 0) has_no_successor_ = is_uploader;
  if (context_.AreKeysHidden()) {
    parts_.hold->Require(0);  // The next history begins with a full backup.
    return absl::OkStatus();
  }
  const int64_t now_ms = context_.MonoMs();
  if (!IsDue(now_ms)) return absl::OkStatus();
  last_ms_ = now_ms;
  absl::Status status = CatchErrors([&] {
    if (is_uploader) return Advance();
    FollowLeader();
    return absl::OkStatus();
  });
  if (status.ok()) {
    backoff_.failing_since_ms = backoff_.logged_ms = 0;
  } else if (is_uploader && context_.IsUploader() && context_.Wait(0)) {
    NoteFailure(status, now_ms);
  }
  return status;
}

void Uploader::Resign() {
  parts_.upkeep->Restart();
  parts_.lag->SetUnattended(false);
  session_.reset();
  full_backup_.reset();
  last_ms_ = 0;
  backoff_ = {};
  departure_ = {};
  context_.metrics.full_failures.Set(0);
  context_.metrics.chain_unusable.Set(0);
}

bool Uploader::IsDue(int64_t now_ms) const {
  constexpr int64_t kUrgentPeriodMs = 200;
  constexpr int64_t kFollowPeriodMs = 5'000;
  constexpr int64_t kUrgentFollowPeriodMs = 500;
  if (last_ms_ == 0 || is_last_tick_) return true;
  const int64_t waited_ms = now_ms - last_ms_;
  if (!is_uploading_)
    return waited_ms >= (parts_.hold->is_blocking() ? kUrgentFollowPeriodMs : kFollowPeriodMs);
  if ((parts_.upkeep->HasLoss() || IsOvertaken()) && backoff_.failing_since_ms == 0) return true;
  if (backoff_.failing_since_ms != 0) return now_ms >= backoff_.retry_ms;
  const Options options = context_.options();
  // A restore keeps the writes stopped until the backup has the last one.
  if (options.is_continuous && Load(context_.node->closed) == KW_CLOSED_FROZEN) return true;
  const bool is_urgent = !session_ || session_->needs_comparison ||
                         (full_backup_ ? full_backup_->is_done() : parts_.hold->is_blocking());
  if (is_urgent || options.is_continuous) {
    return waited_ms >= std::min(options.upload_every_ms, is_urgent ? kUrgentPeriodMs : INT64_MAX);
  }
  return !full_backup_ &&
         now_ms >= std::max(session_->saved_ms + options.upload_every_ms, backoff_.next_full_backup_ms);
}

bool Uploader::IsFullBackupDue() const {
  if (!session_ || session_->needs_full) return true;
  const Options options = context_.options();
  const continuous::Step& last = session_->tip.step;
  const bool has_changed = last.number > 1 || last.revision > session_->base.revision;
  return (has_changed || !options.is_continuous) &&
         context_.MonoMs() >= session_->base_ms + options.ComputeFullEveryMs();
}

bool Uploader::IsOvertaken() const {
  return session_ && !session_->needs_full &&
         parts_.upkeep->GetListedIndex(session_->base.chain) > session_->tip.step.raft_index;
}

void Uploader::NoteFailure(const absl::Status& status, int64_t begun_ms) {
  constexpr int64_t kRetryMsMin = 1'000;
  constexpr int64_t kRetryMsMax = 3'000;
  constexpr int64_t kScheduleRetryMsMax = 600'000;
  constexpr int64_t kLogPeriodMs = 60'000;
  const int64_t now_ms = context_.MonoMs();
  const Options options = context_.options();
  if (backoff_.failing_since_ms == 0) backoff_.failing_since_ms = now_ms;
  // Each attempt may read the whole backlog, and for a schedule the whole store.
  const int64_t wait_ms = options.is_continuous
                              ? std::clamp(now_ms - begun_ms, kRetryMsMin, kRetryMsMax)
                              : std::clamp(now_ms - backoff_.failing_since_ms, kRetryMsMin,
                                           std::min(options.upload_every_ms, kScheduleRetryMsMax));
  backoff_.retry_ms = now_ms + wait_ms;
  if (context_.is_directory())
    context_.metrics.destination_errno.Set(ProbeDirectory(context_.to, /*is_lasting=*/true, context_.stop));
  context_.metrics.work_dir_errno.Set(ProbeDirectory(context_.work_dir, /*is_lasting=*/false, context_.stop));
  context_.SetToNow(context_.metrics.last_failure);
  parts_.upkeep->RequestCheck();
  if (options.is_continuous && backoff_.logged_ms != 0 && now_ms < backoff_.logged_ms + kLogPeriodMs) return;
  backoff_.logged_ms = now_ms;
  context_.log.Error(
      "backup_failed",
      {{"to", context_.to}, {"reason", std::string(status.message())}, {"next_try_s", wait_ms / 1000}});
}

void Uploader::FollowLeader() {
  constexpr int64_t kLagSecondsMax = int64_t{1} << 32;
  constexpr int64_t kLeaderGraceMs = 5'000;
  const Answer answer = context_.Ask(
      KW_REQ_INSPECT_CLUSTER,
      kw_inspect_request{.req = {.flags = KW_REQ_SERIALIZABLE}, .metric_prefixes = Slice("keyway_backup_")});
  for (size_t i = 0; answer.ok() && i < answer->member_count; ++i) {
    const kw_member_report& report = answer->reports[i];
    const uint64_t id = answer->members[i].id;
    if (id != answer->status->leader || id == answer->member_id || report.state == KW_REPORT_TIMED_OUT)
      continue;
    // A leader without a continuous backup lacks these metrics, and then nothing is held.
    std::map<std::string, int64_t> metrics;
    if (report.state == KW_REPORT_OK) metrics = ParseReportedMetrics(View(report.json));
    const bool takes_backups =
        metrics.contains(context_.options().is_continuous ? "keyway_backup_uploader" : "keyway_backup_bytes");
    // The metrics are also missing until the leader has turned the backup on.
    if (first_answer_ms_ == 0) first_answer_ms_ = context_.MonoMs();
    if (!takes_backups && context_.MonoMs() < first_answer_ms_ + kLeaderGraceMs) return;
    parts_.hold->Require(metrics["keyway_backup_held_from_revision"]);
    if (report.state != KW_REPORT_OK) return;
    const int64_t saved_revision = metrics["keyway_backup_saved_revision"];
    parts_.lag->SetUnattended(!takes_backups);
    parts_.upkeep->SetLeader({answer->raft_term, saved_revision, takes_backups});
    if (!takes_backups) return;
    const int64_t unsaved_ms = 1000 * std::min(metrics["keyway_backup_unsaved_seconds"], kLagSecondsMax);
    parts_.lag->Adopt(saved_revision, context_.MonoMs() - unsaved_ms);
  }
}

void Uploader::HandleLoss(const Upkeep::Loss& loss) {
  constexpr int kDoublingsMax = 12;
  constexpr int64_t kForgetAfterMs = 7'200'000;
  parts_.lag->NoteLost();
  if (loss.is_fork) {
    LeaveBranch(loss.reason);
    // With members = "all", another member may have begun the cluster's new branch already.
    departure_.needs_new_branch = !context_.options().is_on_all;
  } else {
    context_.metrics.chain_unusable.Set(1);
    EndChain(loss.reason, /*is_gap=*/true);
  }
  if (!loss.is_permanent) {
    ended_chains_.erase(loss.chain);
    return;
  }
  // A destination that damages or archives every file must not receive one full backup after the other.
  const int64_t now_ms = context_.MonoMs();
  if (now_ms > std::exchange(backoff_.last_loss_ms, now_ms) + kForgetAfterMs) backoff_.losses = 0;
  backoff_.next_full_backup_ms = now_ms + (1'000 << std::min(backoff_.losses++, kDoublingsMax)) - 1'000;
}

absl::Status Uploader::Advance() {
  // A directory that vanishes briefly, as a mount can, must not be replaced by an empty one.
  constexpr int64_t kRecreateAfterMs = 60'000;
  if (Load(context_.node->corrupt) != 0) {
    return absl::FailedPreconditionError(
        "the CORRUPT alarm is active, so no backup is taken or deleted: run keywayctl doctor");
  }
  const std::optional<Upkeep::Loss> loss = parts_.upkeep->TakeLoss();
  if (loss && session_ && loss->chain == session_->base.chain) HandleLoss(*loss);
  const Options options = context_.options();
  const auto is_upload_due = [&] {
    return !session_ || options.is_continuous || IsOvertaken() ||
           context_.MonoMs() >= session_->saved_ms + options.upload_every_ms;
  };
  absl::Status status;
  if (session_ && is_upload_due()) {
    const int64_t failing_ms =
        backoff_.failing_since_ms == 0 ? 0 : context_.MonoMs() - backoff_.failing_since_ms;
    if (!options.is_continuous || failing_ms >= kRecreateAfterMs) status = PrepareDirectories();
    if (status.ok() && (options.is_continuous || IsOvertaken() || (!full_backup_ && !IsFullBackupDue())))
      status = Upload();
    if (!status.ok()) return status;
  }
  if (full_backup_) return full_backup_->is_done() ? AdoptFullBackup() : absl::OkStatus();
  if (context_.MonoMs() < backoff_.next_full_backup_ms) {
    return session_ || !options.is_continuous
               ? absl::OkStatus()
               : absl::FailedPreconditionError("no chain is usable, and the next full backup is not due yet");
  }
  // Each round rules out one branch. The search must not pause, because nothing is saved or announced until it ends.
  do {
    if (!session_) status = Resume();
    if (session_ && session_->needs_comparison) CompareResumedChain();
  } while (status.ok() && !session_ && departure_.branches.contains(mark_.branch));
  if (!status.ok() || departure_.branches.contains(mark_.branch)) return status;
  departure_ = {};
  if (is_upload_due() && IsFullBackupDue()) StartFullBackup();
  return status;
}

absl::Status Uploader::PrepareDirectories() const {
  absl::Status status;
  if (context_.is_directory()) status = ToStatus(PrepareDirectory(context_.to, context_.log, context_.stop));
  return status.ok() ? ToStatus(PrepareDirectory(context_.work_dir, context_.log, context_.stop)) : status;
}

// Sets `mark_` to a branch that the store may continue, or announces a new one. The first step is the proof.
absl::Status Uploader::ChooseBranch(const std::vector<ChainHead>& heads, uint64_t history) {
  std::map<uint64_t, continuous::Branch> branches;
  for (const ChainHead& head : heads) {
    if (history != 0 && head.label.history == history && head.is_present())
      branches[head.mark.branch].Extend({}, head.GetLast());
  }
  mark_ = {.history = history};
  if (branches.empty()) {
    departure_ = {};
    return absl::OkStatus();
  }
  // The store may contain several branches, such as that of an idle clone. The nearest one needs the smallest step.
  std::map<std::pair<int64_t, int64_t>, uint64_t, std::greater<>> by_end;
  for (const auto& [id, branch] : branches) {
    if (!departure_.needs_new_branch && !departure_.branches.contains(id))
      by_end[{branch.last.revision, branch.last.time_ms}] = id;
  }
  for (const auto& [end, id] : by_end) {
    mark_.branch = id;
    absl::Status status = parts_.hold->CheckReached(end.first, 0);
    if (!absl::IsAborted(status)) return status;
    departure_.reason = std::string(status.message());
  }
  // With members = "all", the members that find the fork at the same moment must agree on the ID.
  uint64_t seed = Load(context_.node->raft_term);
  if (!context_.options().is_on_all) std::memcpy(&seed, cipher::MakeRandomKey().data(), sizeof seed);
  mark_.branch = MixHistoryId({history, seed});
  while (branches.contains(mark_.branch)) mark_.branch = MixHistoryId({mark_.branch});
  context_.metrics.other_histories.Set(branches.size());
  absl::Status status = UploadMark(context_, place_.get(),
                                   {.chain = mark_.branch,
                                    .time_ms = context_.AskClusterTimeMs(),
                                    .history = history,
                                    .branch = mark_.branch});
  if (!status.ok()) return status;
  context_.log.Warn("backup_forked", {{"to", context_.to}, {"reason", departure_.reason}});
  departure_ = {};
  return status;
}

void Uploader::LeaveBranch(const std::string& reason) {
  full_backup_.reset();
  // A history without a final ID cannot name its branches. A restore still compares the chains.
  if (session_->history == 0) return EndChain(reason, /*is_gap=*/false);
  departure_.branches.insert(mark_.branch);
  departure_.reason = reason;
  session_.reset();
  parts_.upkeep->SetTip(std::nullopt);
}

absl::Status Uploader::Resume() {
  // The newest chains may be damaged, or belong to another cluster if they have no history.
  constexpr int kChainsTriedMax = 3;
  if (parts_.hold->required() == 0) parts_.hold->Require(1);
  parts_.hold->Tick();
  if (parts_.hold->applied_index() == 0) return absl::UnavailableError("cannot read the store's history");
  const HistoryRecord history = parts_.hold->GetHistory().record;
  HeadListing listing;
  std::vector<ChainHead>& heads = listing.heads;
  absl::Status status = PrepareDirectories();
  if (status.ok()) status = CheckNotSharedWithSource(context_, place_.get(), history);
  if (status.ok())
    status = ToStatus(ListChainHeads(context_, place_.get(), Load(context_.node->cluster_id), &listing));
  if (status.ok()) status = ChooseBranch(heads, GetFinalId(history));
  if (!status.ok()) return status;
  KeepOwnHeads(context_, history, mark_.branch, &heads);
  base_revision_max_ =
      std::max(Load(context_.node->revision), heads.empty() ? 0 : heads.back().label.revision);
  parts_.upkeep->SetBaseRevisionMax(base_revision_max_);
  parts_.upkeep->SetBranch(mark_.branch);
  const bool is_continuous = context_.options().is_continuous;
  std::map<uint64_t, int> tried;  // By history.
  for (auto head = heads.rbegin(); status.ok() && head != heads.rend() && !session_; ++head) {
    const continuous::ChainLabel& label = head->label;
    // A schedule relies on a chain before it has compared its data.
    const bool is_candidate = is_continuous ? label.history == 0 || label.history == GetFinalId(history)
                                            : label.history == GetFinalId(history) &&
                                                  label.revision <= Load(context_.node->revision);
    if (!is_candidate || !head->has_base || label.chain == 0 || tried[label.history] == kChainsTriedMax)
      continue;
    const bool is_tentative = tried[0] + tried[GetFinalId(history)] > 0;
    ++tried[label.history];
    if (ended_chains_.contains(label.chain)) {
      if (is_continuous) continue;
      break;
    }
    continuous::Chain chain;
    status = ToStatus(ListChain(place_.get(), label.cluster, label.chain, &chain));
    if (status.ok() && chain.base && (!is_continuous || !chain.segments.empty()))
      status = ResumeChain(chain, is_tentative);
    if (!is_continuous || departure_.branches.contains(mark_.branch)) break;
  }
  return status;
}

absl::Status Uploader::ResumeChain(const continuous::Chain& chain, bool is_tentative) {
  constexpr int64_t kClockToleranceMs = 60'000;
  const int64_t now_ms = context_.AskClusterTimeMs();
  // The age of a file from the future is unknown, so it postpones nothing.
  const auto to_mono = [&](int64_t time_ms) {
    return context_.MonoMs() -
           (time_ms > now_ms + kClockToleranceMs ? INT64_MAX / 2 : std::max<int64_t>(now_ms - time_ms, 0));
  };
  if (chain.newest_time_ms > now_ms + kClockToleranceMs) {
    context_.log.Warn("backup_is_from_the_future",
                      {{"to", context_.to}, {"ahead_s", (chain.newest_time_ms - now_ms) / 1000}});
  }
  session_ =
      Session{.base = *chain.base,
              .history = chain.history(),
              .tip = {.step = {.revision = chain.end_revision()}},
              .last_file = chain.segments.empty() ? chain.base->ToText() : chain.segments.back().ToText(),
              .base_ms = to_mono(chain.base->time_ms),
              .saved_ms = to_mono(chain.end_time_ms()),
              .is_tentative = is_tentative,
              // Only a step has the checksums that prove that this store continues the chain.
              .needs_full = chain.segments.empty()};
  absl::Status status = OpenChain(chain);
  if (status.ok() && session_ && context_.options().is_continuous) status = Upload();
  if (!status.ok()) session_.reset();
  if (!session_) return status;
  session_->is_tentative = false;
  if (!context_.options().is_continuous) {
    session_->needs_comparison = !chain.segments.empty();
    PublishTip();
    // A date in the future would hide every failure until then.
    if (chain.end_time_ms() <= now_ms + kClockToleranceMs)
      context_.metrics.last_success.Set(static_cast<uint64_t>(chain.end_time_ms() / 1000));
  }
  context_.log.Info(
      "backup_chain_resumed",
      {{"to", context_.to}, {"name", chain.base->ToText()}, {"revision", chain.end_revision()}});
  return absl::OkStatus();
}

// Only a fork brings a backup forward. Any other obstacle waits for the next scheduled one.
void Uploader::CompareResumedChain() {
  const StepOutcome outcome = CompareWithTip(context_, session_->tip);
  session_->needs_comparison = outcome.kind == StepOutcome::Kind::kFailed;
  if (outcome.kind == StepOutcome::Kind::kForked) LeaveBranch(outcome.reason);
}

// Reads the end of the session's chain, and ends the session if the chain is unusable.
absl::Status Uploader::OpenChain(const continuous::Chain& chain) {
  using Code = continuous::ReadResult::Code;
  constexpr int kUnreadableResumesMax = 10;
  constexpr char kKeyChanged[] = "encryption was turned on or off, or the master key has changed";
  const bool is_continuous = context_.options().is_continuous;
  const bool is_behind = is_continuous && Load(context_.node->revision) > chain.end_revision();
  std::string head;
  const PlaceStatus status = place_->ReadBegin(chain.base->ToText(), kEncryptedBackupHeadBytes, &head);
  // A schedule of full backups works with credentials that cannot read.
  if (status.code == PlaceStatus::Code::kDenied && chain.segments.empty()) return absl::OkStatus();
  continuous::ReadResult read = {.error = status.error, .place_code = status.code};
  if (read.ok() && !chain.segments.empty())
    read = ReadChainTip(context_, place_.get(), chain.segments.back(), &session_->tip);
  const bool is_lasting = read.code == Code::kInvalid || read.code == Code::kNeedsKey ||
                          read.place_code == PlaceStatus::Code::kArchived ||
                          read.place_code == PlaceStatus::Code::kDenied;
  if (!read.ok() && !is_lasting && ++backoff_.unreadable_resumes < kUnreadableResumesMax)
    return ToStatus(read);
  backoff_.unreadable_resumes = 0;
  const std::string old_key = MasterKeyOfBackup(head);
  const std::string key = context_.maybe_keys == nullptr ? "" : cipher::CurrentKeyId(*context_.maybe_keys);
  if (!read.ok()) {
    EndChain(read.code == Code::kNeedsKey ? kKeyChanged : read.error,
             is_behind || read.code == Code::kInvalid);
  } else if (!is_continuous &&
             (!chain.fault.empty() || chain.end_revision() > Load(context_.node->revision))) {
    EndChain(chain.fault.empty() ? "the chain is ahead of the cluster" : chain.fault, !chain.fault.empty());
  } else if (old_key != key && (!is_continuous || old_key.empty() || key.empty())) {
    EndChain(kKeyChanged, is_behind);
  } else if (old_key != key) {
    // One master key alone restores the new chain. Until that begins, this one goes on under the new key.
    session_->needs_full = true;
    context_.log.Info("backup_is_full", {{"not_after", chain.base->ToText()}, {"reason", kKeyChanged}});
  }
  return absl::OkStatus();
}

absl::Status Uploader::Upload() {
  const int64_t begun_ms = context_.MonoMs();
  const int64_t time_ms = context_.WallMs();
  const std::string last_file = session_->last_file;
  if (!session_->tip.maybe_state || IsOvertaken() || parts_.hold->applied_index() > session_->saved_index) {
    if (absl::Status status = UploadStep(); !status.ok() || !session_) return status;
  }
  session_->saved_ms = begun_ms;
  parts_.lag->NoteSaved(session_->saved_index, session_->tip.step.revision);
  context_.metrics.last_success.Set(static_cast<uint64_t>(time_ms / 1000));
  if (context_.options().is_continuous) return absl::OkStatus();
  const uint64_t bytes =
      session_->last_file == last_file ? 0 : continuous::ParseSegmentName(session_->last_file)->bytes;
  // An idle interval writes no file, and a size of 0 would look like an empty backup.
  if (bytes != 0) context_.metrics.last_bytes.Set(bytes);
  context_.log.Info("backup_taken", {{"to", context_.to},
                                     {"name", session_->last_file},
                                     {"revision", session_->tip.step.revision},
                                     {"bytes", bytes},
                                     {"encrypted", context_.maybe_keys != nullptr},
                                     {"elapsed_ms", context_.MonoMs() - begun_ms}});
  return absl::OkStatus();
}

absl::Status Uploader::UploadStep() {
  using Kind = StepOutcome::Kind;
  Session& session = *session_;
  const std::string path = context_.ClearPartPath(".step");
  StepOutcome outcome = WriteNextStep(context_, session.tip, path, /*is_last=*/is_last_tick_,
                                      parts_.upkeep->GetListedIndex(session.base.chain));
  outcome.name.cluster = session.base.cluster;
  outcome.name.chain = session.base.chain;
  const uint64_t history = GetFinalId(outcome.history);
  if (outcome.kind != Kind::kFailed && session.history != 0 && history != session.history) {
    outcome = {.kind = Kind::kOtherHistory, .reason = "the cluster has begun another history"};
  }
  absl::Status status;
  if (outcome.kind == Kind::kFailed) status = absl::UnavailableError(outcome.reason);
  if (outcome.kind == Kind::kWritten) {
    const continuous::SegmentName base = {
        .chain = session.base.chain, .to_id = session.base.chain, .revision = session.base.revision};
    status =
        CheckPath(std::array{continuous::ParseSegmentName(session.last_file).value_or(base), outcome.name});
    std::string head;  // A step is worthless in a destination that has lost its predecessor.
    const PlaceStatus read = place_->ReadBegin(session.last_file, 1, &head);
    if (read.code != PlaceStatus::Code::kDenied && read.code != PlaceStatus::Code::kArchived)
      status.Update(ToStatus(read));
    if (status.ok()) status = ToStatus(place_->Take(path, outcome.name.ToText()));
  }
  ::unlink(path.c_str());
  if (!status.ok()) return status;
  if (outcome.kind == Kind::kForked) {
    LeaveBranch(outcome.reason);
    return status;
  }
  if (outcome.kind == Kind::kGap || outcome.kind == Kind::kOtherHistory) {
    EndChain(outcome.reason, outcome.kind == Kind::kGap && context_.options().is_continuous);
    return absl::OkStatus();
  }
  if (outcome.kind == Kind::kWritten) session.last_file = outcome.name.ToText();
  session.tip = std::move(outcome.tip);
  session.saved_index = outcome.raft_index;
  // The store has proved to continue a chain that had no history yet. After a failure, the next step tries again.
  if (history != session.history && !full_backup_ &&
      UploadLabel(context_, place_.get(), session.base, outcome.history).ok()) {
    session.history = history;
  }
  PublishTip();
  return absl::OkStatus();
}

void Uploader::PublishTip() const {
  const int64_t saved = session_->tip.step.revision;
  // A merge would put earlier steps under the new master key.
  if (!session_->needs_full || !context_.options().is_continuous) {
    parts_.upkeep->SetTip(
        Upkeep::Tip{session_->base.chain, continuous::ParseSegmentName(session_->last_file)});
  }
  parts_.hold->Require(full_backup_ ? std::min(saved, full_backup_->revision) : saved);
  parts_.lag->NoteSaved(session_->saved_index, saved);
  context_.metrics.chain_unusable.Set(0);
}

void Uploader::StartFullBackup() {
  // A new cluster gets its final history ID within moments, but one that is not fully upgraded never does.
  constexpr int64_t kHistoryWaitMs = 3'000;
  const HistoryRecord history = parts_.hold->GetHistory().record;
  if (!history.empty() && history.back().is_provisional() &&
      context_.MonoMs() < serving_since_ms_ + kHistoryWaitMs)
    return;
  const int64_t revision = Load(context_.node->revision);
  parts_.hold->Require(session_ ? std::min(session_->tip.step.revision, revision) : revision);
  parts_.upkeep->SetBaseRevisionMax(INT64_MAX);
  full_backup_ = std::make_unique<FullBackup>(&context_, mark_);
}

absl::Status Uploader::AdoptFullBackup() {
  constexpr int64_t kFirstRetryMs = 1'000;
  constexpr int64_t kUnprotectedRetryMsMax = 30'000;
  constexpr int kDoublingsMax = 9;
  const std::unique_ptr<FullBackup> done = std::move(full_backup_);
  const auto [failure, base, history] = done->TakeResult();
  absl::Status status = failure;
  base_revision_max_ = std::max(base_revision_max_, base.revision);
  parts_.upkeep->SetBaseRevisionMax(base_revision_max_);
  const Options options = context_.options();
  if (status.ok()) {
    if (history != mark_.history) mark_ = {.history = history};
    parts_.upkeep->SetBranch(mark_.branch);
    std::optional<Session> previous = std::exchange(
        session_,
        Session{.base = base,
                .history = history,
                .tip = {.step = {.id = base.chain, .revision = base.revision, .time_ms = base.time_ms}},
                .last_file = base.ToText(),
                .base_ms = done->begun_ms,
                .saved_ms = done->begun_ms,
                .is_tentative = true});
    PublishTip();
    context_.metrics.last_success.Set(static_cast<uint64_t>(base.time_ms / 1000));
    if (options.is_continuous) status = Upload();
    if (session_) {
      session_->is_tentative = false;
      context_.metrics.full_failures.Set(static_cast<uint64_t>(backoff_.full_failures = 0));
      context_.log.Info("backup_chain_started",
                        {{"to", context_.to}, {"name", base.ToText()}, {"revision", base.revision}});
      return status;
    }
    session_ = std::move(previous);
    status = absl::DataLossError(
        "the changes made during the full backup " + base.ToText() +
        " are no longer in the store. After backup_hold_released, raise the limit that it names");
  }
  int64_t wait_ms = kFirstRetryMs << std::min(backoff_.full_failures++, kDoublingsMax);
  context_.metrics.full_failures.Set(static_cast<uint64_t>(backoff_.full_failures));
  // Without a chain, the cluster is unprotected until a full backup succeeds.
  if (!session_ && options.is_continuous) wait_ms = std::min(wait_ms, kUnprotectedRetryMsMax);
  if (!options.is_continuous) wait_ms = std::min(wait_ms, options.upload_every_ms);
  backoff_.next_full_backup_ms = context_.MonoMs() + wait_ms;
  if (session_) {
    PublishTip();
  } else {
    parts_.hold->Require(0);
  }
  return status;
}

void Uploader::EndChain(const std::string& reason, bool is_gap) {
  const std::string name = session_->base.ToText();
  if (is_gap && !session_->is_tentative) {
    context_.SetToNow(context_.metrics.last_gap);
    context_.log.Error("backup_gap", {{"to", context_.to},
                                      {"name", name},
                                      {"after_revision", session_->tip.step.revision},
                                      {"reason", reason}});
  } else if (!session_->is_tentative) {
    context_.log.Info("backup_is_full", {{"not_after", name}, {"reason", reason}});
  }
  ended_chains_.insert(session_->base.chain);
  backoff_.next_full_backup_ms = 0;
  session_.reset();
  parts_.upkeep->SetTip(std::nullopt);
}

}  // namespace keyway::backup
