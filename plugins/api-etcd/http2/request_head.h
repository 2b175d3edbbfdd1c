// SPDX-License-Identifier: Apache-2.0
//
// The head of an HTTP/2 request: what its fields say, and whether it is malformed. The rules are those of etcd's own
// stack (Go's x/net/http2 and grpc-go) instead of nghttp2's, which refuse what etcd answers: Go's client 3.5.0 has an
// :authority like "#initially=[http://127.0.0.1:2379]", and 3.5.1 and etcdctl 3.4 name the path of a unix socket there.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "calls/methods.h"

namespace keyway::api_etcd {

// One field, judged by its name and value alone. The views last as long as what they were read from.
struct HeadField {
  enum class Says : uint8_t {
    kNothing,  // to us
    kMethod,
    kRpc,   // The path is that of `rpc`.
    kPath,  // It is another one.
    kAuthority,
    kHost,
    kGrpc,  // The content is gRPC's.
    kContentType,
    kTimeout,
    kEncoding,
    kToken,
    kAuthorization,
    kHasLeader,
    kClientVersion,
    kGateway,
    kMigration,
    kRestore,
    kAcceptClosed,
    kTrace,
    kBinary,
    kOwnPage,  // A browser sent the request for a page of this origin, or for one that hides its origin.
  };
  std::string_view name, value;
  const Method* rpc = nullptr;
  Says says = Says::kNothing;
  uint8_t part = 0;  // The bit of a field that may come once only.
  bool is_pseudo = false;
  bool is_sound = false;
  // Whether the next request probably has another value, or the same in a buffer of its own.
  bool is_changing() const {
    return says == Says::kRpc || says == Says::kPath || says == Says::kTimeout || says == Says::kTrace;
  }
};
HeadField ReadField(std::string_view name, std::string_view value);

class RequestHead {
 public:
  enum class Encoding : uint8_t { kIdentity, kGzip, kOther };
  // What few requests have.
  struct Text {
    std::string path;  // if it is not an RPC's
    std::string http_method;
    std::string authority;     // if the path is not an RPC's
    std::string encoding;      // if it is an unknown one
    std::string content_type;  // if it is not exactly "application/grpc"
    std::string trace;         // a traceparent
    // If the path is not an RPC's, all; of a recipe, what it hands on to the RPCs that it asks.
    std::vector<std::pair<std::string, std::string>> fields;
    std::string error;  // of a malformed value
  };

  // Takes the next field; false if it makes the request malformed. Tokens are the caller's business.
  [[nodiscard]] bool Take(const HeadField& field) {
    if (!field.is_sound || (seen_ & field.part) != 0) return false;
    if (field.is_pseudo && has_regular_) return false;
    seen_ |= field.part;
    has_regular_ = !field.is_pseudo;
    if (field.says != HeadField::Says::kNothing || (keeps_fields_ && !field.is_pseudo)) Read(field);
    return true;
  }
  // After the last field: whether nothing is missing.
  bool IsComplete() const;

  const Method* rpc() const { return rpc_; }
  uint64_t timeout_ns() const { return timeout_ns_; }
  Encoding encoding() const { return encoding_; }
  bool is_grpc() const { return is_grpc_; }
  bool has_grpc_subtype() const { return is_grpc_ && has_text() && !maybe_text_->content_type.empty(); }
  bool is_post() const { return is_post_; }
  bool wants_leader() const { return wants_leader_; }
  bool is_of_gateway() const { return is_of_gateway_; }  // A certificate is the gateway's, not the client's.
  bool is_of_restore() const { return is_of_restore_; }
  bool is_of_migration() const { return is_of_migration_; }
  bool accepts_closed() const { return accepts_closed_; }
  bool is_from_own_page() const { return is_from_own_page_; }
  // etcd's Go client sends its version with every request. It understands TryAnotherEndpoint().
  bool has_client_version() const { return has_client_version_; }
  bool is_client_version_odd() const { return is_client_version_odd_; }
  const Text& text() const { return maybe_text_ == nullptr ? kNoText : *maybe_text_; }
  bool has_text() const { return maybe_text_ != nullptr; }
  // Once nobody looks at it any more.
  void DropText() { maybe_text_.reset(); }

 private:
  void ReadTimeout(std::string_view value);
  static const Text kNoText;
  Text& MakeText();
  void Read(const HeadField& field);
  bool Keeps(const HeadField& field) const;

  std::unique_ptr<Text> maybe_text_;
  const Method* rpc_ = nullptr;
  uint64_t timeout_ns_ = 0;
  uint8_t seen_ = 0;
  Encoding encoding_ = Encoding::kIdentity;
  bool has_regular_ = false;
  bool keeps_fields_ = true;
  bool is_grpc_ = false;
  bool is_post_ = false;
  bool wants_leader_ = false;
  bool is_of_gateway_ = false;
  bool is_of_migration_ = false;
  bool is_of_restore_ = false;
  bool accepts_closed_ = false;
  bool is_from_own_page_ = false;
  bool has_client_version_ = false;
  bool is_client_version_odd_ = false;
};

}  // namespace keyway::api_etcd
