// SPDX-License-Identifier: Apache-2.0
//
// -w fields.
#include "output/show.h"

namespace keyway::ctl {
namespace {

void Line(const std::string& name, const std::string& value) { PrintRawLine("\"" + name + "\" : " + value); }
void Line(const std::string& name, int64_t value) { Line(name, std::to_string(value)); }
void Line(const std::string& name, bool value) { Line(name, std::string(value ? "true" : "false")); }

void IdLine(const std::string& name, uint64_t id, bool hex) {
  Line(name, hex ? HexId(id) : std::to_string(id));
}

void LeaseLine(const std::string& name, int64_t id, bool hex) {
  Line(name, hex ? PaddedHexId(static_cast<uint64_t>(id)) : std::to_string(id));
}

void PairLines(const std::string& prefix, const mvccpb::KeyValue& pair, bool hex) {
  Line(prefix + "Key", Quoted(pair.key()));
  Line(prefix + "CreateRevision", pair.create_revision());
  Line(prefix + "ModRevision", pair.mod_revision());
  Line(prefix + "Version", pair.version());
  Line(prefix + "Value", Quoted(pair.value()));
  LeaseLine(prefix + "Lease", pair.lease(), hex);
}

}  // namespace

void PrintHeaderFields(const etcdserverpb::ResponseHeader& header, bool hex) {
  IdLine("ClusterID", header.cluster_id(), hex);
  IdLine("MemberID", header.member_id(), hex);
  if (header.revision() > 0) Line("Revision", header.revision());
  Line("RaftTerm", std::to_string(header.raft_term()));
}

bool PrintFields(const etcdserverpb::RangeResponse& response, bool hex) {
  PrintHeaderFields(response.header(), hex);
  for (const auto& pair : response.kvs()) PairLines("", pair, hex);
  Line("More", response.more());
  Line("Count", response.count());
  return true;
}

bool PrintFields(const etcdserverpb::PutResponse& response, bool hex) {
  PrintHeaderFields(response.header(), hex);
  if (response.has_prev_kv()) PairLines("Prev", response.prev_kv(), hex);
  return true;
}

bool PrintFields(const etcdserverpb::DeleteRangeResponse& response, bool hex) {
  PrintHeaderFields(response.header(), hex);
  Line("Deleted", response.deleted());
  for (const auto& pair : response.prev_kvs()) PairLines("Prev", pair, hex);
  return true;
}

bool PrintFields(const etcdserverpb::TxnResponse& response, bool hex) {
  PrintHeaderFields(response.header(), hex);
  Line("Succeeded", response.succeeded());
  for (const auto& op : response.responses()) {
    if (op.has_response_range()) PrintFields(op.response_range(), hex);
    if (op.has_response_put()) PrintFields(op.response_put(), hex);
    if (op.has_response_delete_range()) PrintFields(op.response_delete_range(), hex);
  }
  return true;
}

bool PrintFields(const etcdserverpb::WatchResponse& response, bool hex) {
  PrintHeaderFields(response.header(), hex);
  for (const auto& event : response.events()) {
    Line("Type", std::string(event.type() == mvccpb::Event::DELETE ? "DELETE" : "PUT"));
    if (event.has_prev_kv()) PairLines("Prev", event.prev_kv(), hex);
    PairLines("", event.kv(), hex);
  }
  return true;
}

bool PrintFields(const etcdserverpb::LeaseGrantResponse& response, bool hex) {
  PrintHeaderFields(response.header(), hex);
  LeaseLine("ID", response.id(), hex);
  Line("TTL", response.ttl());
  return true;
}

bool PrintFields(const etcdserverpb::LeaseKeepAliveResponse& response, bool hex) {
  PrintHeaderFields(response.header(), hex);
  LeaseLine("ID", response.id(), hex);
  Line("TTL", response.ttl());
  return true;
}

bool PrintFields(const etcdserverpb::LeaseTimeToLiveResponse& response, bool hex) {
  PrintHeaderFields(response.header(), hex);
  LeaseLine("ID", response.id(), hex);
  Line("TTL", response.ttl());
  Line("GrantedTTL", response.grantedttl());
  for (const auto& key : response.keys()) Line("Key", Quoted(key));
  return true;
}

bool PrintFields(const etcdserverpb::LeaseLeasesResponse& response, bool hex) {
  PrintHeaderFields(response.header(), hex);
  for (const auto& lease : response.leases()) LeaseLine("ID", lease.id(), hex);
  return true;
}

bool PrintFields(const etcdserverpb::MemberListResponse& response, bool hex) {
  PrintHeaderFields(response.header(), hex);
  for (const auto& member : response.members()) {
    IdLine("ID", member.id(), hex);
    Line("Name", Quoted(member.name()));
    for (const auto& url : member.peerurls()) Line("PeerURL", Quoted(url));
    for (const auto& url : member.clienturls()) Line("ClientURL", Quoted(url));
    Line("IsLearner", member.islearner());
    PrintLine("");
  }
  return true;
}

bool PrintFields(const etcdserverpb::AlarmResponse& response, bool hex) {
  PrintHeaderFields(response.header(), hex);
  for (const auto& alarm : response.alarms()) {
    IdLine("MemberID", alarm.memberid(), hex);
    Line("AlarmType", etcdserverpb::AlarmType_Name(alarm.alarm()));
    PrintLine("");
  }
  return true;
}

bool PrintFields(const etcdserverpb::AuthRoleGetResponse& response, bool hex) {
  PrintHeaderFields(response.header(), hex);
  for (const auto& right : response.perm()) {
    PrintLine("\"PermType\" :  " + authpb::Permission::Type_Name(right.permtype()));
    Line("Key", Quoted(right.key()));
    Line("RangeEnd", Quoted(right.range_end()));
  }
  return true;
}

bool PrintFields(const etcdserverpb::AuthRoleListResponse& response, bool hex) {
  PrintHeaderFields(response.header(), hex);
  std::string line = "\"Roles\" :";
  for (const auto& role : response.roles()) line += " " + Quoted(role);
  PrintRawLine(line);
  return true;
}

void PrintFields(const std::string& endpoint, const etcdserverpb::StatusResponse& status, bool hex) {
  PrintHeaderFields(status.header(), hex);
  Line("Version", Quoted(status.version()));
  Line("StorageVersion", Quoted(status.storageversion()));
  Line("DBSize", status.dbsize());
  Line("DBSizeInUse", status.dbsizeinuse());
  Line("DBSizeQuota", status.dbsizequota());
  Line("Leader", std::to_string(status.leader()));
  Line("IsLearner", status.islearner());
  Line("RaftIndex", std::to_string(status.raftindex()));
  Line("RaftAppliedIndex", std::to_string(status.raftappliedindex()));
  Line("Errors", "[" + Joined(status.errors(), " ") + "]");
  Line("Endpoint", Quoted(endpoint));
  Line("DowngradeTargetVersion", Quoted(status.downgradeinfo().targetversion()));
  Line("DowngradeEnabled", status.downgradeinfo().enabled());
  PrintLine("");
}

void PrintFields(const std::string& endpoint, const etcdserverpb::HashKVResponse& hash, bool hex) {
  PrintHeaderFields(hash.header(), hex);
  Line("Endpoint", Quoted(endpoint));
  Line("Hash", std::to_string(hash.hash()));
  Line("HashRevision", hash.hash_revision());
  PrintLine("");
}

}  // namespace keyway::ctl
