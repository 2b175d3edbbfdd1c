// SPDX-License-Identifier: Apache-2.0
#include "gateway/json_messages.h"

#include <google/protobuf/descriptor.h>

#include <algorithm>
#include <cstdlib>

#include "gateway/json_transcoder.h"

namespace keyway::api_etcd {

namespace proto = google::protobuf;

RpcSignature SignatureOf(std::string_view path) {
  std::string name(path.substr(1));
  std::replace(name.begin(), name.end(), '/', '.');
  const proto::MethodDescriptor* const method = Descriptors().FindMethodByName(name);
  if (method == nullptr) std::abort();
  return {std::string(method->input_type()->full_name()), std::string(method->output_type()->full_name()),
          method->client_streaming(), method->server_streaming()};
}

Status MessageToJson(const std::string& type, std::string_view message, std::string* json) {
  return JsonTranscoder(Descriptors().FindMessageTypeByName(type), message.size()).Add(message, json);
}

}  // namespace keyway::api_etcd
