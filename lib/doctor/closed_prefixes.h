// SPDX-License-Identifier: Apache-2.0
//
// ClosedPrefixMerger combines the closed prefixes of the members' reports into one list. An instance belongs to one thread.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "doctor/inputs.h"
#include "etcd/inspect.pb.h"

namespace keyway::doctor {

class ClosedPrefixMerger {
 public:
  // Ignores a report without the list, such as one for a caller who is no administrator.
  // Throws Json::exception if the report is malformed, and then adds nothing.
  void AddReport(uint64_t member_id, const Json& report);
  // Returns the prefixes in key order.
  [[nodiscard]] std::vector<keywaypb::ClosedPrefixStatus> Merge() const;

 private:
  struct Member {
    uint64_t id = 0, applied_index = 0;
    bool is_complete = true;
    std::map<std::string, keywaypb::ClosedPrefixStatus> prefixes;
  };

  [[nodiscard]] keywaypb::ClosedPrefixStatus MergePrefix(const std::string& prefix) const;

  std::vector<Member> members_;  // The member with the highest applied index comes first.
};

}  // namespace keyway::doctor
