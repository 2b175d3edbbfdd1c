// SPDX-License-Identifier: Apache-2.0
//
// Authenticator: one instance of the plugin. Plain tokens are judged on the caller's thread, in microseconds;
// passwords and JWT on threads of its own, after one another. What finds no place in the queue is refused.
#pragma once

#include <atomic>
#include <condition_variable>
#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "keyway/authenticator.h"
#include "keyway/question_queue.hpp"
#include "options.h"
#include "signed_tokens.h"

namespace keyway::auth_password {

using authentication::Question;
using authentication::QuestionQueue;

class Authenticator {
 public:
  Authenticator(const kw_host* host, Options options);

  static int32_t Create(const kw_host* host, const ConfigReader& config, std::unique_ptr<Authenticator>* out,
                        kw_error* error);
  static void Check(const OptionCheck& check);
  int32_t Start(kw_error* error);
  void Stop();
  static const void* Get(std::string_view interface_id);

  // These follow keyway/authenticator.h.
  int32_t Authenticate(const kw_evidence* evidence, kw_principal* out, kw_completion* completion);
  int32_t Seal(kw_slice password, kw_credential* out, kw_completion* completion);
  int32_t IssueToken(const kw_principal& principal, kw_slice token_key, kw_credential* out, kw_error* error);

 private:
  // At the default cost, a thread hashes this many in about two minutes. Each waiting login takes about 16 KiB.
  static constexpr size_t kPasswordsPerThreadMax = 2048;
  static constexpr size_t kPasswordBytesWaitingMax = 4 << 20;
  static constexpr size_t kTokensMax = 4096;

  struct Asked {
    QuestionQueue questions;
    std::condition_variable changed;  // There are some, or it stops.
  };

  // Returns false if the system has no further thread.
  bool StartThread(std::function<void()> run);
  int32_t Ask(Question question, Asked* asked);
  void AnswerQuestions(Asked* asked);
  void Answer(const Question& question);
  int32_t AnswerToken(const kw_evidence& evidence, kw_principal* out, kw_completion* completion);
  void TellClocks(std::string_view why);
  void WatchKeys();
  void TakeKeys(std::shared_ptr<const JwtKeys> keys);
  void WarnIfWeak(const JwtKeys& keys);
  std::shared_ptr<const JwtKeys> CurrentKeys();
  std::string JudgeToken(const kw_evidence& evidence, TokenUser* out);
  Now ReadClocks() const { return {clock_.WallNs(), clock_.MonoNs()}; }

  const kw_host* const host_;
  const Options options_;
  Logger log_;
  Clock clock_;
  Counter refused_passwords_, refused_tokens_;
  std::atomic<uint64_t> clocks_told_ns_ = 0;  // When they may be told of again.
  SignedTokens signed_tokens_;
  KeyTexts key_texts_;  // Of the keys in use. Of the thread that watches, once it runs.
  std::vector<std::thread> threads_;

  std::mutex mutex_;
  std::condition_variable stopping_;
  // Guarded by mutex_.
  Asked passwords_{QuestionQueue(kPasswordsPerThreadMax * options_.threads, kPasswordBytesWaitingMax), {}};
  Asked tokens_{QuestionQueue(kTokensMax), {}};  // JWT alone: a signature takes long to check, too.
  bool is_running_ = false;
  std::shared_ptr<const JwtKeys> keys_;  // NULL without JWT.
};

}  // namespace keyway::auth_password
