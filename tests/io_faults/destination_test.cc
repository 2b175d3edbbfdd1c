// SPDX-License-Identifier: Apache-2.0
#include "plugins/backup/destination.h"

#include "backup/continuous/chain_walk.h"
#include "backup/continuous/segment_reader.h"
#include "backup/continuous/segment_writer.h"
#include "plugins/backup/continuous/context.h"
#include "tests/io_faults/io_faults.h"

namespace keyway::backup {
namespace {

class DestinationFaults : public IoFaults {
 protected:
  bool UploadSegment() {
    continuous::SegmentWriter writer(root_ + "/step.part", nullptr);
    writer.BeginStep(
        {.number = 1, .previous_id = 1, .id = 2, .after_revision = 1, .revision = 1, .time_ms = 1000});
    writer.EndStep({});
    return writer.Finish(&name_).empty() && PrepareDirectory(folder_, Logger(), -1).empty() &&
           CatchErrors([&] { return ToStatus(place_->Take(root_ + "/step.part", name_.ToText())); }).ok();
  }
  continuous::ReadResult ReadSegment() {
    continuous::StepVisitor ignored;
    return continuous::ReadSegment({place_.get(), root_, nullptr}, name_, &ignored);
  }

  const std::string folder_ = root_ + "/backups";
  const std::unique_ptr<BackupPlace> place_ = OpenDestination(folder_, {}, -1);
  continuous::SegmentName name_ = {.cluster = 1, .chain = 1};
};

TEST_F(DestinationFaults, AnUploadIsCompleteOrAbsent) {
  FailEachCall([&] { return UploadSegment(); },
               [&](bool has_succeeded) {
                 EXPECT_FALSE(has_succeeded && HasSyncFailed());
                 if (!has_succeeded && !std::filesystem::exists(folder_ + "/" + name_.ToText())) return;
                 EXPECT_EQ(ReadSegment().error, "");
               });
}

TEST_F(DestinationFaults, AnIntactFileNeverLooksMissingOrDamaged) {
  std::filesystem::create_directory(root_);
  ASSERT_TRUE(UploadSegment());
  const std::string bytes = ReadText(folder_ + "/" + name_.ToText());
  PlaceStatus listed, end_read, removed;
  continuous::ReadResult read;
  std::vector<BackupPlace::File> files;
  std::string end;
  const auto use_file = [&] {
    listed = place_->List(&files);
    read = ReadSegment();
    end_read = place_->ReadEnd(name_.ToText(), 8, &end);
    removed = place_->Remove(name_.ToText());
    return listed.ok() && read.ok() && end_read.ok() && removed.ok();
  };

  FailEachCall(use_file, [&](bool /*has_succeeded*/) {
    EXPECT_TRUE(!listed.ok() || files.size() == 1);
    EXPECT_TRUE(!end_read.ok() || end == bytes.substr(bytes.size() - 8));
    EXPECT_EQ(std::filesystem::is_empty(folder_), removed.ok());
    EXPECT_NE(read.code, continuous::ReadResult::Code::kInvalid);
    for (const PlaceStatus::Code code : {listed.code, read.place_code, end_read.code})
      EXPECT_NE(code, PlaceStatus::Code::kMissing);
  });
}

TEST_F(DestinationFaults, ASegmentThatDoesNotContinueItsFullBackupIsForeign) {
  std::filesystem::create_directory(root_);
  ASSERT_TRUE(UploadSegment());
  continuous::Chain chain = {.base = continuous::BaseName{.chain = 1, .revision = 1}, .segments = {name_}};
  continuous::StepVisitor ignored;
  EXPECT_EQ(continuous::WalkChain({place_.get(), root_, nullptr}, chain, &ignored).error, "");

  chain.base->revision = 2;
  EXPECT_EQ(continuous::WalkChain({place_.get(), root_, nullptr}, chain, &ignored).code,
            continuous::ReadResult::Code::kInvalid);
}

}  // namespace
}  // namespace keyway::backup
