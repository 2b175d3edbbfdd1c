// SPDX-License-Identifier: Apache-2.0
#include "adoption/member_flags.h"

#include "kernel/base/log.h"

namespace keyway::etcd_flags {

std::map<std::string, uint64_t> NameMembers(const EtcdMembers& members, uint64_t own_id,
                                            const std::string& own_name) {
  std::map<std::string, uint64_t> ids;
  for (const auto& [id, member] : members) {
    const std::string& name = member.name;
    const bool is_usable = !name.empty() && name != own_name && !ids.contains(name) &&
                           name.find_first_of("=, ") == std::string::npos;
    const std::string other_name = is_usable ? name : HexId(id);
    ids[id == own_id ? own_name : other_name] = id;
  }
  return ids;
}

void SetInitialCluster(const EtcdMembers& members, uint64_t own_id, Settings* settings) {
  std::vector<Member> list;
  for (const auto& [name, id] : NameMembers(members, own_id, settings->Value("name")))
    list.push_back({name, members.at(id).peer_urls});
  settings->given["initial-cluster"] = {FormatMembers(list), "etcd's member list"};
  settings->has_exact_members = true;
  for (const char* flag : {"discovery-srv", "discovery-endpoints", "discovery-token"})
    settings->given.erase(flag);
}

uint64_t ChecksumMemberFlags(const Settings& settings) {
  const std::string text =
      settings.Value("initial-cluster") + " " + settings.Value("initial-advertise-peer-urls");
  return kw_crc32c(0, text.data(), text.size());
}

Failure PlanAttempt(Outside outside, const Report& own, const std::string& directory, Settings* settings,
                    Plan* plan) {
  SetInitialCluster(own.members, own.member_id, settings);
  settings->given["initial-cluster-state"] = {"existing", "--adopt-etcd-data"};
  settings->given["data-dir"] = {directory, "--adopt-etcd-data"};
  settings->given.erase("wal-dir");
  outside.member_dir = directory;
  for (base_config::Section& section : outside.base.sections) {
    if (section.name == "storage" || section.name == "log")
      std::erase_if(section.options, [](const base_config::Option& option) { return option.name == "dir"; });
  }
  return MakePlan(settings, outside, plan);
}

}  // namespace keyway::etcd_flags
