// SPDX-License-Identifier: Apache-2.0
#include "adoption/adoption.h"

#include "adoption/adoption_files.h"
#include "adoption/attempt.h"
#include "adoption/member_flags.h"
#include "base_file.h"

namespace keyway::etcd_flags {

absl::Status AdoptEtcdData(const Settings& settings, const Outside& outside, const DataDir& data_dir,
                           const PrepareAttempt& prepare, const LogOutputs& log) {
  const AdoptionFiles files(DataDirOf(settings), settings.Value("wal-dir"),
                            StoreDirOf(settings, outside.base));
  AdoptionRecord record;
  absl::Status status = files.Load(&record);
  // Without the seal, etcd may have run here since the commit.
  const bool is_committed =
      record.phase == AdoptionPhase::kCommitted && (files.IsSealed() || !data_dir.HoldsEtcdData());
  const bool is_requested = settings.IsOn("adopt-etcd-data") && data_dir.HoldsEtcdData();
  if (status.ok() && record.phase == AdoptionPhase::kFinished && files.LacksDatabaseLink() &&
      !data_dir.HoldsEtcdData()) {
    return files.LinkDatabase();
  }
  if (!status.ok() || (!is_committed && !is_requested)) return status;
  if (is_committed) {
    AdoptionAttempt(settings, files, &record).RepeatCommitEvent(outside, prepare, log);
    return files.Finish(record);
  }
  if (data_dir.history().is_initialized) return absl::FailedPreconditionError(kHoldsBothText);
  AdoptionAttempt attempt(settings, files, &record);
  status = attempt.Prepare(outside, prepare, log);
  if (status.ok()) status = attempt.Run();
  if (status.ok()) return files.Finish(record);
  if (record.phase != AdoptionPhase::kWaiting) return status;
  files.DeleteAttempts();
  const std::string way_back =
      files.IsSealed()
          ? ". This directory is sealed. If no member has logged adoption_committed or has the directory "
            "member/snap/removed-0, stop all members and delete " +
                files.data_dir() + "/proxy before you start etcd"
          : ". etcd's data is unchanged";
  return absl::Status(status.code(), std::string(status.message()) + way_back);
}

absl::Status ApplyAdoptedMembers(const History& history, Settings* settings) {
  AdoptionRecord record;
  absl::Status status = AdoptionFiles(DataDirOf(*settings), "", "").Load(&record);
  if (!status.ok() || record.phase != AdoptionPhase::kFinished) return status;
  // A member needs its adopted URLs only to join. Afterwards keywayd compares the flag with the cluster's current list.
  const bool has_joined =
      history.is_initialized && (record.source_id == record.member_id || history.accepted_token.has_value());
  if (has_joined && settings->IsGiven("initial-advertise-peer-urls"))
    record.members[record.member_id].peer_urls = settings->List("initial-advertise-peer-urls");
  if (record.flags_checksum == ChecksumMemberFlags(*settings))
    SetInitialCluster(record.members, record.member_id, settings);
  // The first start saves the token in its own file, where operators can change it.
  if (!record.token.empty() && !history.is_initialized) {
    settings->given["initial-cluster-token"] = {record.token, "adopted from etcd"};
    settings->has_agreed_token = true;
  }
  if (settings->Value("initial-cluster-state") == "new")
    settings->given["initial-cluster-state"] = {"existing", "adopted from etcd"};
  return status;
}

}  // namespace keyway::etcd_flags
