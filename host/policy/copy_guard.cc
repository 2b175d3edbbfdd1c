// SPDX-License-Identifier: Apache-2.0
#include "host/policy/copy_guard.h"

#include "kernel/service/cluster/rule_changes.h"
#include "keyway/migration.h"

namespace keyway::core {

void GuardMigrationCopy(const KernelView& kernel, Answer* answer) {
  const kw_request& request = answer->request();
  const bool changes_data = request.kind == KW_REQ_TXN || request.kind == KW_REQ_COMPACT ||
                            request.kind == KW_REQ_LEASE_GRANT || request.kind == KW_REQ_LEASE_REVOKE ||
                            request.kind == KW_REQ_RESTORE ||
                            (request.kind == KW_REQ_RULE_SET && IsPurge(ReadRuleChange(request).rule));
  if (!changes_data || (request.flags & KW_REQ_MIGRATION) != 0) return;
  if (kernel.users().FindRole(migration::kCopyRole) == nullptr) return;
  answer->Fail({KW_FAILED_PRECONDITION, KW_DETAIL_NONE},
               "this cluster is a read-only copy in a migration: write to the other cluster, or switch over "
               "with `keywayctl migrate cutover`");
}

}  // namespace keyway::core
