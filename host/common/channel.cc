// SPDX-License-Identifier: Apache-2.0
#include "host/common/channel.h"

#include <endian.h>
#include <fcntl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <charconv>
#include <cstring>

#include "layout/disk_files.h"
#include "layout/programs.h"
#include "process/scratch_file.h"

namespace keyway::protocol {
namespace {

constexpr size_t kBufferBytes = 256 << 10;

}  // namespace

void Channel::EndMessage(size_t start) {
  const size_t size = output_.size() - start - sizeof(uint32_t);
  const uint32_t length = htole32(static_cast<uint32_t>(size));
  std::memcpy(&output_[start], &length, sizeof length);
  has_failed_ = has_failed_ || size > UINT32_MAX;
  if (output_.size() >= kBufferBytes) Flush();
}

bool Channel::Flush() {
  for (std::string_view rest = output_; !rest.empty() && !has_failed_;) {
    ssize_t count = ::send(descriptor_, rest.data(), rest.size(), MSG_NOSIGNAL);
    if (count < 0 && errno == ENOTSOCK) count = ::write(descriptor_, rest.data(), rest.size());
    if (count > 0) rest.remove_prefix(static_cast<size_t>(count));
    has_failed_ = count < 0 && errno != EINTR;
  }
  if (has_failed_) ::shutdown(descriptor_, SHUT_WR);  // The other side must not wait for the rest.
  output_.clear();
  return !has_failed_;
}

bool Channel::ReadExactly(size_t count, std::string* bytes) {
  for (bytes->clear(); bytes->size() < count;) {
    if (unread_.empty()) {
      input_.resize(kBufferBytes);
      const ssize_t size = TEMP_FAILURE_RETRY(::read(descriptor_, input_.data(), input_.size()));
      if (size <= 0) return false;
      unread_ = {input_.data(), static_cast<size_t>(size)};
    }
    const std::string_view part = unread_.substr(0, count - bytes->size());
    bytes->append(part);
    unread_.remove_prefix(part.size());
  }
  return true;
}

absl::Status Channel::ReceiveBytes(std::string* bytes) {
  if (!output_.empty()) Flush();
  for (uint32_t length = 0; ReadExactly(sizeof length, bytes);) {
    std::memcpy(&length, bytes->data(), sizeof length);
    if (!ReadExactly(le32toh(length), bytes)) break;
    if (const auto refusal = Decode<Refusal>(*bytes)) return absl::AbortedError(refusal->reason);
    const auto progress = Decode<Progress>(*bytes);
    if (!progress) return absl::OkStatus();
    on_progress_(*progress);
  }
  return absl::CancelledError(peer_ +
                              " exited without a result. Correct any error above, and run the command again");
}

void Channel::Close() {
  if (descriptor_ < 0) return;
  Flush();
  ::close(std::exchange(descriptor_, -1));
}

absl::StatusOr<int> SpawnPeer(const std::string& name, std::vector<std::string> arguments,
                              SpawnOptions options, pid_t* child) {
  int ends[2];
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0)
    return absl::ErrnoToStatus(errno, "cannot run " + name);
  // A restore and an export move gigabytes. If the system grants less, they are only slower.
  constexpr int kSocketBytes = 4 << 20;
  for (const int end : ends) ::setsockopt(end, SOL_SOCKET, SO_SNDBUF, &kSocketBytes, sizeof kSocketBytes);
  arguments.insert(arguments.begin(), name);
  options.program = layout::FindProgram(name);
  options.input = ends[1];
  options.blocked_signals = MakeEmptySignalSet();
  const int error = SpawnProcess(arguments, options, child);
  ::close(ends[1]);
  if (error == 0) return ends[0];
  ::close(ends[0]);
  return absl::ErrnoToStatus(error, "cannot run " + options.program);
}

std::string Frame(const std::string& encoded) {
  const uint32_t length = htole32(static_cast<uint32_t>(encoded.size()));
  return std::string(reinterpret_cast<const char*>(&length), sizeof length) + encoded;
}

absl::StatusOr<int> WriteMessageFile(const std::string& encoded) {
  const int file = process::CreateScratchFile("request");
  if (file >= 0 && layout::WriteAll(file, Frame(encoded)) && ::lseek(file, 0, SEEK_SET) == 0) return file;
  const absl::Status status = absl::ErrnoToStatus(errno, "cannot write a temporary file");
  if (file >= 0) ::close(file);
  return status;
}

std::optional<int> ParseDescriptorFlag(std::string_view argument, std::string_view flag) {
  if (!argument.starts_with(flag)) return std::nullopt;
  const char* const end = argument.data() + argument.size();
  int descriptor = -1;
  const auto [rest, error] = std::from_chars(argument.data() + flag.size(), end, descriptor);
  return error == std::errc() && rest == end && descriptor >= 0 ? std::optional(descriptor) : std::nullopt;
}

int TakeDescriptor(int descriptor) {
  const int own = ::fcntl(descriptor, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
  if (own < 0) return descriptor;
  if (descriptor > STDERR_FILENO) ::close(descriptor);
  const layout::OpenFile empty("/dev/null", O_RDONLY);
  if (descriptor == STDIN_FILENO) ::dup2(empty.get(), STDIN_FILENO);
  return own;
}

}  // namespace keyway::protocol
