// SPDX-License-Identifier: Apache-2.0
//
// The encoding of protocol.h. A message is its kind and then its fields (keyway/field_coding.h). On a descriptor, each
// message follows its length in four little-endian bytes.
#pragma once

#include <functional>
#include <span>
#include <type_traits>

#include "absl/status/statusor.h"
#include "host/common/protocol.h"
#include "keyway/field_coding.h"
#include "keyway/spawn.hpp"

namespace keyway::protocol {

template <typename Message>
std::string Encode(const Message& message) {
  std::string bytes(1, Message::kKind);
  AppendField(message, &bytes);
  return bytes;
}

// Returns nothing unless `bytes` are such a message. Views in the result point into them.
template <typename Message>
std::optional<Message> Decode(std::string_view bytes) {
  if (!bytes.starts_with(Message::kKind)) return std::nullopt;
  bytes.remove_prefix(1);
  Message message;
  return TakeField(&bytes, &message) && bytes.empty() ? std::optional(std::move(message)) : std::nullopt;
}

// One side of a dialog, on a socket or a file. It belongs to one thread at a time.
class Channel {
 public:
  // It closes the descriptor. `peer` is the other program's name.
  Channel(int descriptor, std::string peer) : descriptor_(descriptor), peer_(std::move(peer)) {}
  ~Channel() { Close(); }
  Channel(const Channel&) = delete;
  Channel& operator=(const Channel&) = delete;

  // Adds a message to a buffer. If the other side no longer reads, the next Receive() gives the reason.
  template <typename Message>
  void Send(const Message& message) {
    const size_t start = output_.size();
    output_.append(sizeof(uint32_t), '\0').push_back(Message::kKind);
    AppendField(message, &output_);
    EndMessage(start);
  }
  // Returns false once a write has failed.
  bool Flush();
  void Report(const Progress& progress) {
    Send(progress);
    Flush();
  }

  // Flushes, and waits for the next message that is no Progress. A Refusal gives ABORTED with its reason, and the end of the
  // input gives CANCELLED.
  absl::Status ReceiveBytes(std::string* bytes);
  // Views in the result are valid until the next call.
  template <typename Message>
  absl::StatusOr<Message> Receive() {
    if (absl::Status status = ReceiveBytes(&message_); !status.ok()) return status;
    if (std::optional<Message> message = Decode<Message>(message_)) return *std::move(message);
    return absl::FailedPreconditionError(peer_ +
                                         " belongs to another release. Install all programs from one");
  }
  // Returns the message that Receive() has rejected, if it has this type.
  template <typename Message>
  [[nodiscard]] std::optional<Message> FindInstead() const {
    return Decode<Message>(message_);
  }

  void set_on_progress(std::function<void(const Progress&)> show) { on_progress_ = std::move(show); }
  void Close();

 private:
  void EndMessage(size_t start);
  bool ReadExactly(size_t count, std::string* bytes);

  int descriptor_;
  const std::string peer_;
  std::string output_, input_, message_;
  std::string_view unread_;  // It is a part of `input_`.
  bool has_failed_ = false;
  std::function<void(const Progress&)> on_progress_ = [](const Progress&) {};
};

// Runs the program `name` of this installation with a socket as its standard input, and returns the other end. The caller must
// wait for `child`.
absl::StatusOr<int> SpawnPeer(const std::string& name, std::vector<std::string> arguments,
                              SpawnOptions options, pid_t* child);

// Returns an encoded message behind its length.
std::string Frame(const std::string& encoded);

// Returns a close-on-exec file that holds only this message.
absl::StatusOr<int> WriteMessageFile(const std::string& encoded);

// Returns N if `argument` is `flag` followed by the number N.
std::optional<int> ParseDescriptorFlag(std::string_view argument, std::string_view flag);

// Makes an inherited descriptor private to this process, and returns its new number. Standard input is left empty.
int TakeDescriptor(int descriptor);

}  // namespace keyway::protocol
