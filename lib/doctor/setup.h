// SPDX-License-Identifier: Apache-2.0
//
// Words remedies for the way in which a member was started. The rules write their advice for keyway.toml and the packages'
// manual, and Diagnosis passes it through AdaptAdvice().
#pragma once

#include <cstdint>
#include <string>

#include "doctor/catalog.h"
#include "doctor/doctor.h"

namespace keyway::doctor {

// The labels of a member's metric keyway_start_info.
struct MemberSetup {
  enum class Manager : uint8_t { kUnknown, kNone, kSystemd, kContainer, kKubernetes, kHelm };

  Manager manager = Manager::kUnknown;
  bool has_etcd_flags = false;
  std::string service;  // The name of the systemd unit.

  bool operator==(const MemberSetup&) const = default;
};

// Returns the setup of the member `subject`. For a member that does not report one, and for any other subject, it returns
// the setup that all reporting members share. The result is unknown if they differ.
MemberSetup FindSetup(const Survey& survey, const std::string& subject);

// Returns how to start the member `name`, and where its log is.
std::string AdviseToStart(const MemberSetup& setup, const std::string& name);

// Returns `advice` with the setup's names for options and pages. It adds the commands that read the log or restart the member
// if the advice calls for that. `name` is empty unless the finding is about one member.
std::string AdaptAdvice(const MemberSetup& setup, Cause cause, const std::string& name, std::string advice);

}  // namespace keyway::doctor
