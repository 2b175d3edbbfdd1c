// SPDX-License-Identifier: Apache-2.0
//
// Translates the JSON of long messages on a worker thread, so that the other clients of a loop do not wait for it.
#pragma once

#include <memory>
#include <string>

#include "calls/worker_thread.h"
#include "codec/errors.h"

namespace keyway::api_etcd {

class Account;
class JsonTranscoder;
struct Translation;

class TranslationOwner {
 public:
  // On the I/O thread. The translation is freed afterwards.
  virtual void OnTranslated(Translation* translation) = 0;

 protected:
  ~TranslationOwner() = default;
};

// One message on its way there and back.
struct Translation final : WorkerJob {
  TranslationOwner* maybe_owner = nullptr;  // NULL: nobody waits any more
  Account* account = nullptr;               // Counts the input until it is back.
  bool is_to_json = false;
  std::string type;
  std::string input;
  std::shared_ptr<JsonTranscoder> maybe_transcoder;  // Set if `input` is the next part of a long response.
  // The outcome.
  std::string output;
  Status status;

  void Translate();
};

// Takes the translation, and gives it to the server's thread for JSON. Call it on the translation's I/O thread.
void TranslateOnWorker(Translation* translation);

}  // namespace keyway::api_etcd
