// SPDX-License-Identifier: Apache-2.0
#include "keyway/etcd_file.hpp"

#include <gtest/gtest.h>

#include "keyway/bbolt/reader.hpp"

namespace keyway {
namespace {

bbolt::Layout Fill(EtcdFile* file) {
  const kw_slice url = Slice("http://a:1"), name = Slice("a\"\n");
  const kw_slice roles[] = {Slice("admin"), Slice("ops")};
  const kw_permission permission = {.kind = KW_PERMISSION_READ_WRITE, .key = Slice("k"), .end = Slice("l")};
  file->Add(kw_snapshot_lease{.id = 7, .granted_ttl_s = 300});
  file->Add(kw_member{.id = 0xab, .name = name, .peer_urls = &url, .peer_url_count = 1});
  file->Add(kw_member{.id = 5, .peer_urls = &url, .peer_url_count = 1, .is_learner = 1});
  file->Add(kw_snapshot_record{.revision = 2, .sub = 1, .record = Slice("put")});
  file->Add(kw_snapshot_record{.revision = 3, .is_delete = 1, .record = Slice("end")});
  file->Add(kw_alarm{.member_id = 5, .kind = KW_ALARM_CORRUPT});
  file->Add(kw_snapshot_user{Slice("alice"), Slice("$2b$"), roles, 2});
  file->Add(kw_snapshot_user{.name = Slice("bob")});
  file->Add(kw_snapshot_role{Slice("ops"), &permission, 1});
  file->SetAuth(true, 9);
  return file->Finish({.raft_index = 4, .raft_term = 2, .compact_revision = 1, .is_compacted = 1}, "3.7.0");
}

// All items of a bucket, "key=value" each, bytes that are no text as their digits.
std::string TextOf(const bbolt::Reader& reader, std::string_view bucket) {
  std::string text, error;
  const auto append = [&text](std::string_view bytes) {
    for (const char byte : bytes) {
      text += byte >= 0x20 && byte < 0x7f ? std::string(1, byte) : "." + std::to_string(byte);
    }
  };
  EXPECT_TRUE(reader.Scan(bucket, &error, [&](std::string_view key, std::string_view value) {
    append(key);
    text += '=';
    append(value);
    text += ' ';
    return true;
  })) << error;
  return text;
}

// Source: go.etcd.io/etcd/server/v3 3.7, storage/schema; api/v3, authpb and etcdserverpb.
TEST(EtcdFile, HasTheBucketsOfEtcd) {
  EtcdFile measure;
  const bbolt::Layout layout = Fill(&measure);
  EtcdFile file(layout);
  ASSERT_EQ(Fill(&file), layout);
  bbolt::Reader reader;
  std::string error;
  ASSERT_TRUE(reader.Open(file.output(), &error)) << error;

  const std::string zeros = ".0.0.0.0.0.0.0";
  EXPECT_EQ(TextOf(reader, "lease"), zeros + ".7=.8.7.16.-84.2 ");
  EXPECT_EQ(TextOf(reader, "key"), zeros + ".2_" + zeros + ".1=put " + zeros + ".3_" + zeros + ".0t=end ");
  EXPECT_EQ(TextOf(reader, "members"),
            "5={\"id\":5,\"peerURLs\":[\"http://a:1\"],\"isLearner\":true} "
            "ab={\"id\":171,\"peerURLs\":[\"http://a:1\"],\"name\":\"a\\\"\\n\"} ");
  EXPECT_EQ(TextOf(reader, "cluster"), "clusterVersion=3.7.0 ");
  EXPECT_EQ(TextOf(reader, "meta"),
            "confState={\"voters\":[171],\"learners\":[5],\"auto_leave\":false} consistent_index=" + zeros +
                ".4 finishedCompactRev=" + zeros + ".1_" + zeros + ".0 keywayFormat=2 scheduledCompactRev=" +
                zeros + ".1_" + zeros + ".0 storageVersion=3.7.0 term=" + zeros + ".2 ");
  EXPECT_EQ(TextOf(reader, "alarm"), ".8.5.16.2= ");
  EXPECT_EQ(TextOf(reader, "auth"), "authEnabled=.1 authRevision=" + zeros + ".9 ");
  EXPECT_EQ(TextOf(reader, "authUsers"),
            "alice=.10.5alice.18.4$2b$.26.5admin.26.3ops\".0 bob=.10.3bob\".2.8.1 ");
  EXPECT_EQ(TextOf(reader, "authRoles"), "ops=.10.3ops.18.8.8.2.18.1k.26.1l ");
  EXPECT_EQ(TextOf(reader, "members_removed"), "");
}

}  // namespace
}  // namespace keyway
