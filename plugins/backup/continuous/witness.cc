// SPDX-License-Identifier: Apache-2.0
#include "witness.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "backup/name.h"
#include "destination.h"
#include "keyway/restore.h"

namespace keyway::backup {

const ChainHead* FindLackedChain(const std::vector<ChainHead>& heads, const HistoryRecord& history) {
  const auto is_contained = [&history](const ChainHead& head) {
    return head.label.history != 0 && ContainsRevision(history, head.label.history, head.GetLast().revision);
  };
  int64_t restored_ms = 0;
  for (const ChainHead& head : heads) {
    if (head.is_present() && is_contained(head)) restored_ms = std::max(restored_ms, head.GetLast().time_ms);
  }
  // A wrong clock must not hide the later changes of the very history that was restored.
  const uint64_t parent = history.size() > 1 ? history[history.size() - 2].id : 0;
  const ChainHead* lacked = nullptr;
  for (const ChainHead& head : heads) {
    const bool has_keys = head.is_present() && head.GetLast().revision > 1;
    const bool is_later =
        head.GetLast().time_ms >= restored_ms || head.label.history == parent || head.label.parent == parent;
    if (has_keys && is_later && !is_contained(head)) lacked = &head;
  }
  return lacked;
}

std::string Witness::FindObjection(const HistoryRecord& history, int64_t* highest_revision) const {
  std::string error =
      context_.is_directory() ? PrepareDirectory(context_.to, context_.log, context_.stop) : "";
  HeadListing listing;
  if (error.empty()) error = ListChainHeads(context_, place_, 0, &listing).error;
  std::vector<BackupPlace::File> files;
  if (error.empty()) error = place_->List({.count_max = 1000}, &files).error;
  if (!error.empty())
    return absl::StrCat("the backup destination ", context_.to, " cannot be listed: ", error);
  for (const ChainHead& head : listing.heads)
    *highest_revision = std::max(*highest_revision, head.GetLast().revision);
  if (const ChainHead* const head = FindLackedChain(listing.heads, history)) {
    return absl::StrCat("the backup destination ", context_.to, " has data up to revision ",
                        head->GetLast().revision, " that this cluster lacks");
  }
  const bool is_restored = std::ranges::any_of(history, &Fork::is_restore);
  for (const BackupPlace::File& file : files) {
    // The name of a manual backup tells no revision, and the file may be the one that was restored.
    const std::optional<BackupName> scheduled = ParseBackupName(file.name);
    const bool is_manual = !scheduled && file.name.ends_with(".db") && !continuous::ParseBaseName(file.name);
    const int64_t own_revision = is_restored ? history.back().fork_revision : 1;
    if (scheduled ? scheduled->revision > own_revision : is_manual && !is_restored)
      return absl::StrCat("the backup destination ", context_.to, " has the earlier backup ", file.name);
  }
  return "";
}

void Witness::Tick() {
  constexpr int64_t kCheckEveryMs = 5'000;
  if (Load(context_.node->loading) != 0 || Load(context_.node->leader_id) == 0) return;
  hold_->Tick();
  const HistoryRecord history = hold_->GetHistory().record;
  if (history.empty() || (GetHistoryId(history) == checked_history_ && context_.MonoMs() < next_check_ms_))
    return;
  restore::Testimony testimony = {.is_shared = !context_.is_directory()};
  testimony.objection = FindObjection(history, &testimony.highest_revision);
  const std::string body = restore::Encode(testimony);
  const kw_restore_request report = {
      .req = {.flags = KW_REQ_SERIALIZABLE}, .action = KW_RESTORE_WITNESS, .body = Slice(body)};
  if (!context_.Ask(KW_REQ_RESTORE, report).ok()) return;
  checked_history_ = GetHistoryId(history);
  next_check_ms_ = context_.MonoMs() + kCheckEveryMs;
}

}  // namespace keyway::backup
