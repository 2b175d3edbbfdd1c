// SPDX-License-Identifier: Apache-2.0
#include "full_backup.h"

#include <poll.h>
#include <pthread.h>
#include <sys/eventfd.h>
#include <sys/resource.h>
#include <unistd.h>

#include <optional>
#include <system_error>

#include "backup/digest.h"
#include "backup/encrypted_file.h"
#include "chain_index.h"
#include "destination.h"
#include "keyway/backup_encoder.hpp"
#include "keyway/cipher.hpp"
#include "status/propagate.h"

namespace keyway::backup {
namespace {

class FullBackupWriter {
 public:
  FullBackupWriter(const Context& context, const continuous::BranchMark& mark, int cancel,
                   FullBackup::Result* result)
      : context_(context), mark_(mark), cancel_(cancel), result_(*result) {}

  absl::Status Run(const std::string& path) {
    const int64_t begun_ms = context_.MonoMs();
    const bool is_lasting = context_.is_directory();
    // A stale state with a new date would pass for the newest backup.
    absl::Status status = cancel_ < 0 ? absl::ResourceExhaustedError("the process has too many open files")
                                      : context_.ConfirmCurrent();
    while (status.ok() && !encoder_.bytes().has_value()) status = ReadChunk();
    if (status.ok()) {
      status = ToStatus(CheckRoom(is_lasting ? context_.to : context_.work_dir, encoder_.bytes().value_or(0),
                                  is_lasting, cancel_));
    }
    if (status.ok()) status = Write(path);
    chunk_.reset();
    if (status.ok()) status = Upload(path);
    if (!status.ok()) return status;
    context_.metrics.last_bytes.Set(result_.name.bytes);
    context_.log.Info("backup_taken", {{"to", context_.to},
                                       {"name", result_.name.ToText()},
                                       {"revision", result_.name.revision},
                                       {"bytes", result_.name.bytes},
                                       {"encrypted", context_.maybe_keys != nullptr},
                                       {"elapsed_ms", context_.MonoMs() - begun_ms}});
    return absl::OkStatus();
  }

 private:
  static constexpr char kEtcdVersion[] = "3.7.0";

  [[nodiscard]] const kw_snapshot& snapshot() const { return *(*chunk_)->snapshot; }

  // Passes the next chunk to the encoder, unless that has had the last one.
  absl::Status ReadChunk() {
    if (pollfd cancelled = {cancel_, POLLIN, 0}; ::poll(&cancelled, 1, 0) > 0) {
      return absl::CancelledError("the member is shutting down");
    }
    const bool is_first = !chunk_.has_value();
    if (!is_first && snapshot().is_last != 0) return absl::OkStatus();
    chunk_ = is_first ? context_.AskSnapshot(0, KW_SNAPSHOT_SIZED) : context_.AskSnapshot(snapshot().id, 0);
    if (!chunk_->ok())
      return absl::UnavailableError(std::string("cannot take a snapshot: ") + chunk_->text());
    if (is_first) {
      history_ = DecodeHistory(View(snapshot().history));
      result_.name = {.cluster = Load(context_.node->cluster_id),
                      .time_ms = context_.AskClusterTimeMs(),
                      .member = Load(context_.node->member_id),
                      .revision = snapshot().revision};
    }
    return encoder_.Add(*chunk_->operator->()) ? absl::OkStatus()
                                               : absl::InternalError(BackupEncoder::kOverflowText);
  }

  absl::Status Write(const std::string& path) {
    PartFile output(path, cancel_);
    BackupDigest digest;
    std::optional<BackupEncryptor> encryptor;
    if (context_.maybe_keys != nullptr) encryptor.emplace(*context_.maybe_keys, "");
    const auto append = [&](std::string_view bytes) {
      result_.name.bytes += bytes.size();
      return output.Append(bytes);
    };
    while (!encoder_.is_complete()) {
      const std::string pages = encoder_.TakeOutput();
      digest.Add(pages);
      if (!(encryptor ? append(encryptor->Add(pages)) : append(pages))) return ToStatus(output.Finish());
      KW_RETURN_IF_ERROR(ReadChunk());
    }
    std::string end = digest.End();
    if (encryptor) {
      end = encryptor->Add(end);
      end += encryptor->Finish();
    }
    append(end);
    result_.name.chain = continuous::ChainIdOf(std::string_view(end).substr(end.size() - kBackupDigestBytes));
    return ToStatus(output.Finish());
  }

  absl::Status Upload(const std::string& path) {
    const std::unique_ptr<BackupPlace> place = context_.open_destination(cancel_);
    const std::string name = result_.name.ToText();
    result_.history = GetFinalId(history_);
    const bool is_marked = mark_.branch != 0 && mark_.history == result_.history;
    mark_.chain = result_.name.chain;
    mark_.time_ms = result_.name.time_ms;
    absl::Status status = is_marked ? UploadMark(context_, place.get(), mark_) : absl::OkStatus();
    if (status.ok()) status = UploadLabel(context_, place.get(), result_.name, history_);
    if (!status.ok()) return status;
    status = ToStatus(place->Take(path, name));
    // The chain takes the place of the branch's announcement. If this deletion fails, the retention repeats it.
    if (std::vector<BackupPlace::File> files;
        status.ok() && is_marked &&
        place->List({.prefix = continuous::MakeChainPrefix(result_.name.cluster, mark_.branch)}, &files)
            .ok()) {
      for (const BackupPlace::File& file : files) (void)place->Remove(file.name);
    }
    // An upload can arrive although it has failed.
    if (std::string head;
        !status.ok() && place->ReadBegin(name, 1, &head).code == PlaceStatus::Code::kMissing) {
      (void)place->Remove(MakeLabel(result_.name, history_, context_.options()).ToText());
    }
    return status;
  }

  const Context& context_;
  continuous::BranchMark mark_;
  const int cancel_;
  FullBackup::Result& result_;
  // Two histories can pass through the same state. Their chains must still get different IDs.
  const cipher::Key nonce_ = cipher::MakeRandomKey();
  std::optional<Answer> chunk_;  // It keeps the snapshot open.
  HistoryRecord history_;
  BackupEncoder encoder_{
      {.etcd_version = kEtcdVersion, .has_proof = true, .nonce = std::string(nonce_.begin(), nonce_.end())}};
};

}  // namespace

FullBackup::FullBackup(const Context* context, const continuous::BranchMark& mark)
    : begun_ms(context->MonoMs()),
      revision(Load(context->node->revision)),
      cancel_(eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)) {
  const auto write = [this, context, mark] {
    if (context->full_backup_launch == std::launch::async) {
      pthread_setname_np(pthread_self(), "kw-backup-full");
      (void)::setpriority(PRIO_PROCESS, 0, 10);  // This affects only the thread.
    }
    Result result;
    const std::string path = context->ClearPartPath("", mark.branch);
    result.status = CatchErrors([&] { return FullBackupWriter(*context, mark, cancel_, &result).Run(path); });
    if (!result.status.ok()) RemoveFile(path, cancel_);
    return result;
  };
  try {
    result_ = std::async(context->full_backup_launch, write);
  } catch (const std::system_error& error) {
    Result failed;
    failed.status = absl::ResourceExhaustedError(std::string("cannot start a thread for the full backup: ") +
                                                 error.what() + ". Raise the member's limit on threads");
    result_ = std::async(std::launch::deferred, [failed] { return failed; });
  }
}

FullBackup::~FullBackup() {
  eventfd_write(cancel_, 1);
  result_ = {};  // This waits for the thread.
  ::close(cancel_);
}

}  // namespace keyway::backup
