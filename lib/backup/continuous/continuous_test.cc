// SPDX-License-Identifier: Apache-2.0
//
// Tests of the segment format, the catalog and the walk through a chain.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <functional>
#include <iterator>
#include <string>
#include <vector>

#include "backup/continuous/chain_walk.h"
#include "backup/continuous/segment_writer.h"
#include "backup/name.h"
#include "keyway/key_source.hpp"
#include "keyway/slice.hpp"

namespace keyway::continuous {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;

constexpr BaseName kTestBase = {
    .cluster = 1, .chain = 100, .time_ms = 1'000, .member = 2, .revision = 10, .bytes = 4};

struct StepLog final : StepVisitor {
  bool BeginStep(const Step& step) override {
    steps.push_back(step.number);
    last = step;
    return true;
  }
  bool ChangeState(const StateChange& change) override {
    text.append(change.bucket).append(change.key).append(change.is_delete ? "-" : change.value);
    return true;
  }
  bool AddRecord(const kw_snapshot_record& record) override {
    text += View(record.record);
    return true;
  }
  bool EndStep(const ResumePoint& point) override {
    last_point = point;
    on_end();
    return true;
  }

  std::vector<uint64_t> steps;
  std::string text;
  Step last;
  ResumePoint last_point;
  std::function<void()> on_end = [] {};
};

// Step n of the chain has the ID 100 + n and the revision 10 + n.
class ContinuousChain : public testing::Test {
 protected:
  ContinuousChain() {
    EXPECT_NE(::mkdtemp(directory_.data()), nullptr);
    place_ = BackupPlace::Of(directory_, {});
    std::ofstream(PathOf(kTestBase)) << "full";
  }
  ~ContinuousChain() override { std::filesystem::remove_all(directory_); }

  [[nodiscard]] std::string PathOf(const auto& name) const { return directory_ + "/" + name.ToText(); }

  SegmentName Write(uint64_t first, uint64_t last, const std::function<void(Step*)>& alter = [](Step*) {}) {
    SegmentWriter writer(directory_ + "/part", maybe_keys_);
    for (uint64_t number = first; number <= last; ++number) {
      const auto revision = static_cast<int64_t>(10 + number);
      Step step = {number, 99 + number,      100 + number, revision - 1,    revision,
                   3,      revision * 1'000, 10 * number,  cluster_version_};
      step.times = {{revision, step.time_ms - 7}};
      alter(&step);
      writer.BeginStep(step);
      writer.ChangeState({"lease", "1", "ttl"});
      writer.ChangeState({"lease", "2", "", true});
      writer.AddRecord({revision, 0, 0, Slice(record_)});
      writer.EndStep({7, {8, 9}, "digest", {{revision, 42}}});
    }
    SegmentName name = {.cluster = kTestBase.cluster, .chain = kTestBase.chain};
    EXPECT_EQ(writer.Finish(&name), "");
    EXPECT_EQ(place_->Take(directory_ + "/part", name.ToText()).error, "");
    return name;
  }
  Chain List() {
    std::vector<BackupPlace::File> files;
    EXPECT_EQ(place_->List(&files).error, "");
    return FindChains(files).at(0);
  }
  ReadResult Walk() { return WalkChain({place_.get(), directory_, maybe_keys_}, List(), &log_); }
  std::string ReadFile(const SegmentName& name) {
    std::ifstream file(PathOf(name));
    return {std::istreambuf_iterator<char>(file), {}};
  }

  std::string directory_ = testing::TempDir() + "chain-XXXXXX";
  std::unique_ptr<BackupPlace> place_;
  const kw_keys* maybe_keys_ = nullptr;
  uint64_t cluster_version_ = 6;
  std::string record_ = "secret";
  StepLog log_;
};

TEST_F(ContinuousChain, NamesRoundTripAndAreForeignToTheSchedule) {
  const SegmentName name = Write(1, 2);

  EXPECT_EQ(ParseSegmentName(name.ToText()), name);
  EXPECT_EQ(ParseBaseName(kTestBase.ToText()), kTestBase);
  EXPECT_FALSE(ParseBackupName(kTestBase.ToText()));
  EXPECT_FALSE(ParseSegmentName(name.ToText() + ".copy"));
  EXPECT_FALSE(ParseBaseName("my" + kTestBase.ToText()));
}

TEST_F(ContinuousChain, WalkReturnsWhatWasWritten) {
  Write(1, 2);
  Write(3, 3);

  EXPECT_EQ(Walk().error, "");
  EXPECT_THAT(log_.steps, ElementsAre(1, 2, 3));
  EXPECT_TRUE(log_.text.starts_with("lease1ttllease2-secretlease1"));
  EXPECT_EQ(log_.last.times.at(0).time_ms, 12'993);
  EXPECT_EQ(log_.last.compact_revision, 3);
  EXPECT_THAT(log_.last_point.incarnations, ElementsAre(8, 9));
  EXPECT_EQ(log_.last_point.revision_hashes.at(13), 42);
}

TEST_F(ContinuousChain, EncryptedSegmentsHideTheirRecordsAndNeedTheKey) {
  KeySource keys;
  ASSERT_EQ(keys.Parse(std::string(64, 'a')), "");
  maybe_keys_ = keys.table();
  record_.resize(200'000, 'x');  // Three steps then fill more than one block.
  const SegmentName name = Write(1, 3);

  EXPECT_EQ(ReadFile(name).find("secret"), std::string::npos);
  EXPECT_EQ(Walk().master_key_id, cipher::CurrentKeyId(*maybe_keys_));
  EXPECT_THAT(log_.steps, ElementsAre(1, 2, 3));
  maybe_keys_ = nullptr;
  EXPECT_EQ(Walk().code, ReadResult::Code::kNeedsKey);
}

TEST_F(ContinuousChain, SegmentsAreCompressedOnlyAfterTheUpgradeIsFinalized) {
  KeySource keys;
  ASSERT_EQ(keys.Parse(std::string(64, 'a')), "");
  maybe_keys_ = keys.table();
  record_.resize(200'000, 'x');
  cluster_version_ = 5;
  const SegmentName before = Write(1, 3);
  cluster_version_ = 6;
  const SegmentName after = Write(4, 6);

  EXPECT_TRUE(ReadFile(before).starts_with("keyway segment 1\n"));
  EXPECT_TRUE(ReadFile(after).starts_with("keyway segment 2\n"));
  EXPECT_LT(after.bytes, before.bytes / 100);
  EXPECT_EQ(Walk().error, "");
  EXPECT_THAT(log_.steps, ElementsAre(1, 2, 3, 4, 5, 6));
  EXPECT_TRUE(log_.text.ends_with(record_));
}

TEST_F(ContinuousChain, EveryChangedByteIsFoundBeforeTheFirstVisit) {
  const SegmentName name = Write(1, 1);
  const std::string bytes = ReadFile(name);
  for (size_t at = 0; at < bytes.size(); ++at) {
    std::string changed = bytes;
    changed[at] ^= 1;
    std::ofstream(PathOf(name)) << changed;

    EXPECT_EQ(Walk().code, ReadResult::Code::kInvalid) << at;
  }
  EXPECT_TRUE(log_.steps.empty());
}

TEST_F(ContinuousChain, NewerFormatIsNamed) {
  const SegmentName name = Write(1, 1);
  const std::string bytes = ReadFile(name).replace(kSegmentPrefix.size(), 1, "3");
  std::ofstream(PathOf(name)) << bytes;

  EXPECT_THAT(Walk().error, HasSubstr("has segment format 3"));
}

TEST_F(ContinuousChain, FileUnderAnotherNameIsForeign) {
  const SegmentName first = Write(1, 1);
  std::filesystem::copy_file(PathOf(first), PathOf(Write(2, 2)),
                             std::filesystem::copy_options::overwrite_existing);

  EXPECT_THAT(Walk().error, HasSubstr("is a foreign file"));
  EXPECT_THAT(log_.steps, ElementsAre(1));
}

TEST_F(ContinuousChain, StepThatSkipsARevisionIsRefused) {
  Write(1, 1, [](Step* step) { ++step->revision; });

  EXPECT_EQ(Walk().code, ReadResult::Code::kInvalid);
}

TEST_F(ContinuousChain, ListingShowsTruncatedAndMissingFiles) {
  Write(1, 1);
  const SegmentName second = Write(2, 2);
  Write(3, 3);

  std::filesystem::resize_file(PathOf(second), 20);
  EXPECT_THAT(List().fault, HasSubstr(second.ToText() + " is truncated"));
  std::filesystem::remove(PathOf(second));
  EXPECT_THAT(List().fault, HasSubstr("a file is missing"));
  EXPECT_EQ(List().end_revision(), 11);
  std::filesystem::remove(PathOf(kTestBase));
  EXPECT_THAT(List().fault, HasSubstr("the full backup"));
}

TEST_F(ContinuousChain, BranchOfADeposedLeaderIsUnusedEvenIfItIsDatedLater) {
  Write(1, 1);
  const SegmentName current = Write(2, 2);
  const SegmentName stale = Write(2, 2, [](Step* step) {
    step->id = 999;
    step->raft_index -= 1;
    step->time_ms += 5'000;
  });

  EXPECT_EQ(List().segments.back(), current);
  EXPECT_THAT(List().unused, ElementsAre(stale));
  EXPECT_THAT(List().side_ends, ElementsAre(stale));
  EXPECT_EQ(FollowSidePath(List(), stale).segments.back(), stale);
  EXPECT_EQ(List().fault, "");
}

TEST_F(ContinuousChain, APathMustBeLinkedAndMustNotFall) {
  const std::vector<SegmentName> path = {Write(1, 1), Write(2, 3)};
  EXPECT_TRUE(CheckPath(path).ok());
  for (const auto field :
       {&SegmentName::chain, &SegmentName::first_step, &SegmentName::from_id, &SegmentName::raft_index}) {
    std::vector<SegmentName> broken = path;
    broken[1].*field = 0;
    EXPECT_TRUE(absl::IsInternal(CheckPath(broken)));
  }
}

TEST_F(ContinuousChain, TheNameOfABranchMarkKeepsItsFormat) {
  const std::string name =
      "keyway-0000000000000001-0000000000000002-0-19700101T000003.000Z-0000000000000004-5-"
      "0000000000000006-0000000000000007.branch";
  EXPECT_EQ((BranchMark{1, 2, 3000, 4, 5, 6, 7}.ToText()), name);
  EXPECT_EQ(ParseBranchMark(name).value().branch, 7);
  EXPECT_FALSE(ParseChainLabel(name));
}

TEST_F(ContinuousChain, WalkSurvivesAConcurrentMerge) {
  const std::vector<SegmentName> small = {Write(1, 1), Write(2, 2), Write(3, 3)};
  log_.on_end = [&] {
    if (log_.steps.size() != 1) return;
    Write(1, 4);
    for (const SegmentName& name : small) std::filesystem::remove(PathOf(name));
  };

  EXPECT_EQ(Walk().error, "");
  EXPECT_THAT(log_.steps, ElementsAre(1, 2, 3));
}

TEST_F(ContinuousChain, WalkFailsIfAFileVanishesWithoutAMerge) {
  Write(1, 1);
  const SegmentName second = Write(2, 2);
  log_.on_end = [&] { std::filesystem::remove(PathOf(second)); };

  EXPECT_THAT(Walk().error, HasSubstr(second.ToText()));
}

}  // namespace
}  // namespace keyway::continuous
