// SPDX-License-Identifier: Apache-2.0
//
// gRPC as a library of the process: while an instance runs, its messages go to our log.
#pragma once

#include "keyway/log.hpp"

namespace keyway::transport_grpc {

// [control] Before anything else of gRPC in the process: the settings that it reads once.
void PrepareGrpc();

// Owned by a started instance. gRPC's own threads last as long as the process: gRPC counts a timer thread that it has
// failed to start, and grpc_shutdown() would wait for it forever.
class GrpcRuntime {
 public:
  ~GrpcRuntime() { Stop(); }
  // [control] What gRPC reports as an error goes to the log of the instance that started last.
  void Start(const Logger& log);
  // [control] After everything of gRPC was freed.
  void Stop();

 private:
  bool is_started_ = false;
};

}  // namespace keyway::transport_grpc
