// SPDX-License-Identifier: Apache-2.0
#include "gateway/json_messages.h"

#include <google/protobuf/descriptor.h>
#include <google/protobuf/io/zero_copy_stream_impl_lite.h>
#include <google/protobuf/util/json_util.h>
#include <google/protobuf/util/type_resolver_util.h>

#include <algorithm>
#include <cstdlib>
#include <memory>

namespace keyway::api_etcd {
namespace {

namespace proto = google::protobuf;

constexpr const char* kTypePrefix = "type.googleapis.com";

proto::util::TypeResolver& Resolver() {
  static const std::unique_ptr<proto::util::TypeResolver> resolver(
      proto::util::NewTypeResolverForDescriptorPool(kTypePrefix, &Descriptors()));
  return *resolver;
}

std::string TypeUrl(const std::string& type) { return std::string(kTypePrefix) + "/" + type; }

// The type of `status` depends on the version of Protobuf.
Status StatusOf(const auto& status) {
  if (status.ok()) return {};
  return {KW_INVALID_ARGUMENT, std::string(status.message().data(), status.message().size())};
}

}  // namespace

RpcSignature SignatureOf(std::string_view path) {
  std::string name(path.substr(1));
  std::replace(name.begin(), name.end(), '/', '.');
  const proto::MethodDescriptor* const method = Descriptors().FindMethodByName(name);
  if (method == nullptr) std::abort();
  return {std::string(method->input_type()->full_name()), std::string(method->output_type()->full_name()),
          method->client_streaming(), method->server_streaming()};
}

Status MessageToJson(const std::string& type, std::string_view message, std::string* json) {
  proto::util::JsonPrintOptions options;
  options.preserve_proto_field_names = true;
  proto::io::ArrayInputStream in(message.data(), static_cast<int>(message.size()));
  proto::io::StringOutputStream out(json);
  return StatusOf(proto::util::BinaryToJsonStream(&Resolver(), TypeUrl(type), &in, &out, options));
}

}  // namespace keyway::api_etcd
