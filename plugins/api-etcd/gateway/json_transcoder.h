// SPDX-License-Identifier: Apache-2.0
//
// Converts a protobuf message to JSON while its bytes arrive, so that neither form has to be in memory as a whole.
//
// It follows the descriptors in one pass over the wire format. libprotobuf's converter takes no input in parts, and
// copies the description of every type for each message, which takes far longer than the request itself.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "codec/errors.h"

namespace google::protobuf {
class Descriptor;
class FieldDescriptor;
}  // namespace google::protobuf

namespace keyway::api_etcd {

// One thread at a time may use it. The elements of a repeated field must be adjacent, and any other field must occur at
// most once, as this plugin encodes them.
class JsonTranscoder {
 public:
  // `type` is a message in Descriptors().
  JsonTranscoder(const google::protobuf::Descriptor* type, size_t message_bytes);

  // Takes the next bytes of the message, and appends the JSON that they complete. Fails if the message is malformed.
  Status Add(std::string_view bytes, std::string* json);

  // Returns whether the JSON is complete.
  [[nodiscard]] bool is_done() const { return open_messages_.empty(); }
  // Returns the bytes that wait for the rest of their field.
  [[nodiscard]] size_t buffered_bytes() const { return buffer_.size(); }

 private:
  struct OpenMessage {
    const google::protobuf::Descriptor* type = nullptr;
    size_t bytes_left = 0;
    // The repeated field whose closing bracket is still to be written.
    const google::protobuf::FieldDescriptor* maybe_open_list = nullptr;
    bool has_field = false;
  };

  // Converts the next field of the innermost open message, or opens it if it is a message. Returns the bytes used, which
  // are 0 if `input` has too few or the field is malformed.
  size_t ConvertNext(std::string_view input, std::string* json);
  // Writes the punctuation and the name that precede the next value of `field`.
  void BeginValue(const google::protobuf::FieldDescriptor& field, std::string* json);
  void CloseList(std::string* json);

  std::vector<OpenMessage> open_messages_;  // The innermost one is last.
  std::string buffer_;
  bool has_begun_ = false;
};

}  // namespace keyway::api_etcd
