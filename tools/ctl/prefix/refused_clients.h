// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <string>

#include "client/client.h"
#include "etcd/inspect.pb.h"
#include "output/json.h"

namespace keyway::ctl {

// The clients that any member has refused within the last minute because of a closed prefix.
class RefusedClients {
 public:
  // Asks the cluster. A failure becomes part of gap().
  void Read(Client* client);

  // Returns an empty text if the prefix has no such client.
  [[nodiscard]] std::string FormatText(const std::string& prefix) const;
  [[nodiscard]] Json FormatJson(const std::string& prefix) const;
  // Returns a sentence that says why clients may be missing, or an empty text.
  [[nodiscard]] const std::string& gap() const { return gap_; }

 private:
  [[nodiscard]] const keywaypb::ClosedPrefixStatus& FindStatus(const std::string& prefix) const;

  keywaypb::InspectClusterResponse cluster_;
  std::string gap_;
};

}  // namespace keyway::ctl
