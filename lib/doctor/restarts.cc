// SPDX-License-Identifier: Apache-2.0
//
// The rules for faults that a running member survives, but its next start or its machine's next reboot does not.
#include <string>
#include <vector>

#include "doctor/dial_errors.h"
#include "doctor/rules.h"

namespace keyway::doctor {
namespace {

void CheckStartInputs(const MemberView& member, Diagnosis* diagnosis) {
  const std::string name = "keyway_restart_blocked";
  if (member.Count(name) <= 0) return;
  std::string reason = member.FindSuspect("restart_fault");
  if (reason.empty()) reason = "its log has the reason as restart_check_failed";
  if (member.Count(name, {"cause", "data_key"}) > 0) {
    return diagnosis->Add(
        Cause::kMasterKeyLost, member.name(), "could not read its data after a restart: " + reason,
        "Do not restart it, because it still has the key in memory. Take a backup now: run "
        "`keywayctl snapshot save FILE --encryption-key-file KEY_FILE`. Then put the file back from a copy "
        "of "
        "the same directory. The file of another directory or member does not fit. If no copy exists, see "
        "/usr/share/doc/keyway/operate/encryption.md");
  }
  if (member.Count(name, {"cause", "master_key"}) <= 0) {
    return diagnosis->Add(
        Cause::kCannotRestart, member.name(), "could not start again: " + reason,
        "Do not restart it. Correct the file or put it back, and the member checks again within "
        "a minute");
  }
  diagnosis->Add(Cause::kMasterKeyLost, member.name(),
                 "has lost its master key, and could not start again: " + reason,
                 "Do not restart it, because it still has the key in memory. Take a backup now: write a new "
                 "key to another "
                 "file, and run `keywayctl snapshot save FILE --encryption-key-file NEW_KEY_FILE`. Then put "
                 "the old key back, "
                 "from another member or from your secret store. If no copy exists, earlier backups are "
                 "unreadable too, and "
                 "you must restore the new one. See /usr/share/doc/keyway/operate/encryption.md");
}

void CheckDurability(const MemberView& member, Diagnosis* diagnosis) {
  const std::string name = "keyway_disk_volatile";
  if (member.Count(name) <= 0) return;
  diagnosis->Add(
      Cause::kDataNotDurable, member.name(),
      "keeps [" + Joined(member.metrics.ListLabels(name, "section"), "] and [") + "] in memory (" +
          Joined(member.metrics.ListLabels(name, "medium"), ", ") +
          "), so a reboot or a power cut loses acknowledged writes",
      "Run `keywayctl snapshot save FILE` with a file on a disk. Then, one member at a time: stop it, copy "
      "its directories to a disk, name them in its configuration, and start it. If the data is meant to be "
      "temporary, start the member with KEYWAY_TEMPORARY_DATA=true");
}

void CheckNewConnections(const Survey& survey, const MemberView& member, Diagnosis* diagnosis) {
  std::vector<std::string> refused;
  for (const MemberView& peer : survey.members) {
    if (peer.Count("keyway_peer_probe_failing", {"To", HexId(member.member.id())}) > 0)
      refused.push_back(peer.name());
  }
  if (refused.empty()) return;
  std::string advice = QuoteDialErrors(survey.members, member);
  if (advice.empty()) {  // Release 0.8 only logs the reason.
    advice = "The log of " + refused.front() + " has the reason as peer_probe_failed. ";
  }
  diagnosis->Add(
      Cause::kPeerNotAccepting, member.name(),
      "accepts no new peer connection from " + Joined(refused, ", ") + ", although the old ones still work",
      advice + "Restart none of these members until that is corrected, because they could not connect again");
}

}  // namespace

void CheckRestarts(const Survey& survey, Diagnosis* diagnosis) {
  for (const MemberView& member : survey.members) {
    CheckStartInputs(member, diagnosis);
    CheckDurability(member, diagnosis);
    CheckNewConnections(survey, member, diagnosis);
  }
}

}  // namespace keyway::doctor
