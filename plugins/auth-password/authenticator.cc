// SPDX-License-Identifier: Apache-2.0
//
// The queue of passwords, the keys that change, and the answers.
#include "authenticator.h"

#include <pthread.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstring>
#include <system_error>
#include <utility>

#include "jwt.h"
#include "keyway/files.hpp"
#include "keyway/redact.hpp"
#include "keyway/token_check.hpp"
#include "password.h"

namespace keyway::auth_password {
namespace {

constexpr const char* kOverloaded =
    "too many authentication requests are waiting. Retry later, or give the member more CPUs.";

// The last authenticator of a chain counts and logs what it does not know. An earlier one passes it on.
bool IsLastOfChain(const kw_evidence& evidence) { return evidence.remaining == 0; }

bool Write(std::string_view name, kw_principal* out) {
  if (name.size() > sizeof out->name) return false;
  out->len = static_cast<uint32_t>(name.size());
  std::memcpy(out->name, name.data(), name.size());
  return true;
}
bool Write(std::string_view text, kw_credential* out) {
  if (text.size() > sizeof out->text) return false;
  out->len = static_cast<uint32_t>(text.size());
  std::memcpy(out->text, text.data(), text.size());
  return true;
}

}  // namespace

Authenticator::Authenticator(const kw_host* host, Options options)
    : host_(host), options_(std::move(options)), signed_tokens_(options_.token_ttl_ns) {}

int32_t Authenticator::Create(const kw_host* host, const ConfigReader& config,
                              std::unique_ptr<Authenticator>* out, kw_error*) {
  *out = std::make_unique<Authenticator>(host, ReadOptions(config));
  return KW_OK;
}

void Authenticator::Check(const OptionCheck& check) {
  const Options options = ReadOptions(check);
  KeyTexts texts;
  Fault fault = ReadKeyTexts(options, &texts);
  if (fault.text.empty() && options.has_jwt) MakeKeys(options, texts, &fault);
  if (!fault.text.empty()) check.Fault(fault.option, fault.text);
}

int32_t Authenticator::Start(kw_error* error) {
  log_ = Logger(host_);
  clock_ = Clock(host_);
  if (HostService<kw_clock>(host_, KW_CLOCK) == nullptr) {
    return Fail(error, KW_FAILED_PRECONDITION, "the host does not provide the service keyway.clock/1");
  }
  const auto counter = [&](const char* reason) {
    return Counter(host_, "keyway_auth_refusals_total",
                   "Passwords, tokens and certificates that an authenticator refused.",
                   {LogField("role", "client"), LogField("reason", reason)});
  };
  refused_passwords_ = counter("password");
  refused_tokens_ = counter("token");
  if (options_.has_jwt) {
    Fault fault = ReadKeyTexts(options_, &key_texts_);
    if (fault.text.empty()) keys_ = MakeKeys(options_, key_texts_, &fault);
    if (!fault.text.empty()) {
      return Fail(error, KW_INVALID_ARGUMENT, fault.option, ": ", std::string_view(fault.text));
    }
    WarnIfWeak(*keys_);
  }
  is_running_ = true;
  const auto hash = [this] { AnswerQuestions(&passwords_); };
  bool has_threads = StartThread(hash);
  if (options_.has_jwt) {
    has_threads = has_threads && StartThread([this] { AnswerQuestions(&tokens_); }) && StartThread([this] { WatchKeys(); });
  }
  if (!has_threads) {
    Stop();
    return Fail(error, KW_RESOURCE_EXHAUSTED, "cannot start a thread. Raise the limit on processes or memory.");
  }
  for (size_t count = 1; count < options_.threads; ++count) {
    if (StartThread(hash)) continue;
    log_.Warn("password_threads_limited", {{"threads", uint64_t{count}}, {"wanted", uint64_t{options_.threads}}});
    break;
  }
  return KW_OK;
}

bool Authenticator::StartThread(std::function<void()> run) {
  try {
    threads_.emplace_back(std::move(run));
  } catch (const std::system_error&) {
    return false;
  }
  return true;
}

void Authenticator::Stop() {
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    is_running_ = false;
  }
  passwords_.changed.notify_all();
  tokens_.changed.notify_all();
  stopping_.notify_all();
  for (std::thread& thread : threads_) thread.join();
  threads_.clear();
  for (Asked* asked : {&passwords_, &tokens_}) {
    while (!asked->questions.empty()) {
      Refuse(asked->questions.Take().completion, KW_UNAVAILABLE, "the authenticator is stopping");
    }
  }
}

// ---- questions ------------------------------------------------------------------------------------

int32_t Authenticator::Ask(Question question, Asked* asked) {
  std::optional<Question> left_over;
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    if (!is_running_) return KW_UNAVAILABLE;
    left_over = asked->questions.Add(question);
  }
  asked->changed.notify_one();
  if (left_over.has_value()) Refuse(left_over->completion, KW_RESOURCE_EXHAUSTED, kOverloaded);
  return KW_PENDING;
}

void Authenticator::AnswerQuestions(Asked* asked) {
  pthread_setname_np(pthread_self(), "auth-password");
  // The thread keeps normal priority: at a lower one, logins time out whenever other processes keep the CPUs busy.
  std::unique_lock<std::mutex> lock(mutex_);
  while (true) {
    asked->changed.wait(lock, [&] { return !is_running_ || !asked->questions.empty(); });
    if (!is_running_) return;
    const Question question = asked->questions.Take();
    lock.unlock();
    Answer(question);
    lock.lock();
  }
}

void Authenticator::Answer(const Question& question) {
  if (!authentication::IsStillWanted(question)) {
    Refuse(question.completion, KW_CANCELLED, "the client has left");
    return;
  }
  const std::string_view password = View(question.password);
  if (question.maybe_sealed != nullptr) {
    // The caller may pass the user's current hash, which is kept for the same password. A new hash is computed in any
    // case, so that the time does not reveal whether the password was right.
    kw_credential* const out = question.maybe_sealed;
    const std::string_view current(out->text, std::min<size_t>(out->len, sizeof out->text));
    std::string sealed = SealPassword(password, options_.bcrypt_cost);
    if (!current.empty() && IsPassword(password, current, options_.bcrypt_cost)) sealed = current;
    if (sealed.empty() || !Write(sealed, out)) {
      Refuse(question.completion, KW_INTERNAL,
             "cannot hash the password: out of memory, or no random numbers are available");
      return;
    }
    return Complete(question.completion, KW_OK);
  }
  const kw_evidence& evidence = *question.maybe_evidence;
  if (evidence.kind == KW_EVIDENCE_TOKEN) {
    if (AnswerToken(evidence, question.principal, question.completion) == KW_OK)
      Complete(question.completion, KW_OK);
    return;
  }
  if (IsPassword(password, View(evidence.sealed), options_.bcrypt_cost) &&
      Write(View(evidence.primary), question.principal)) {
    return Complete(question.completion, KW_OK);
  }
  if (evidence.sealed.len == 0 && !IsLastOfChain(evidence)) {
    Refuse(question.completion, KW_NOT_FOUND, "other: the user has no stored password");
    return;
  }
  refused_passwords_.Add();
  const std::string_view user = RedactToken(View(evidence.primary)).substr(0, 512);
  if (IsTooCostly(View(evidence.sealed), options_.bcrypt_cost)) {
    log_.Warn("password_refused",
              {{"user", user},
               {"address", View(evidence.address)},
               {"hint", "the stored hash has a cost above 18 and bcrypt_cost; raise that option, or set the password again"}});
  } else {
    log_.Warn("password_refused", {{"user", user}, {"address", View(evidence.address)}});
  }
  Refuse(question.completion, KW_UNAUTHENTICATED, "other: unknown user or wrong password");
}

int32_t Authenticator::Seal(kw_slice password, kw_credential* out, kw_completion* completion) {
  // The first text is that of etcd.
  const char* const why = password.len > kPasswordBytesMax ? "bcrypt: password length exceeds 72 bytes"
                          : View(password).find('\0') != std::string_view::npos
                              ? "bcrypt: a password must not contain a zero byte"
                              : nullptr;
  if (why == nullptr) {
    return Ask({.completion = completion, .password = password, .maybe_sealed = out}, &passwords_);
  }
  return Refuse(completion, KW_INVALID_ARGUMENT, why);
}

// ---- tokens ---------------------------------------------------------------------------------------

int32_t Authenticator::Authenticate(const kw_evidence* evidence, kw_principal* out,
                                    kw_completion* completion) {
  out->len = 0;
  const bool is_password = evidence->kind == KW_EVIDENCE_PASSWORD;
  if (!is_password && evidence->kind != KW_EVIDENCE_TOKEN) return KW_INVALID_ARGUMENT;
  if (!options_.accepts_logins) {
    // A later authenticator must not accept a stored password that this one has been told to refuse.
    const bool is_final = IsLastOfChain(*evidence) || (is_password && evidence->sealed.len != 0);
    if (is_final) (is_password ? refused_passwords_ : refused_tokens_).Add();
    return Refuse(completion, is_final ? KW_UNAUTHENTICATED : KW_NOT_FOUND,
                  "other: password logins are disabled by tokens = \"none\"");
  }
  if (is_password) {
    return Ask({.completion = completion,
                .password = evidence->secondary,
                .maybe_evidence = evidence,
                .principal = out},
               &passwords_);
  }
  if (!options_.has_jwt) return AnswerToken(*evidence, out, completion);
  return Ask({.completion = completion, .maybe_evidence = evidence, .principal = out}, &tokens_);
}

void Authenticator::TellClocks(std::string_view why) {
  constexpr uint64_t kPauseNs = 60'000'000'000;
  const uint64_t now_ns = clock_.MonoNs();
  uint64_t next_ns = clocks_told_ns_.load();
  if (now_ns < next_ns || !clocks_told_ns_.compare_exchange_strong(next_ns, now_ns + kPauseNs)) return;
  log_.Warn(
      "clocks_differ",
      {{"token", why}, {"hint", "a token was issued in the future; synchronize the clocks of all members"}});
}

int32_t Authenticator::AnswerToken(const kw_evidence& evidence, kw_principal* out,
                                   kw_completion* completion) {
  TokenUser user;
  std::string why = JudgeToken(evidence, &user);
  const std::string_view purpose = View(evidence.secondary);
  if (user.is_expired && (purpose == kTokenStreamCheck || purpose == kTokenStreamUse)) why.clear();
  if (!why.empty() && !user.is_signed_here && !IsLastOfChain(evidence)) {
    return Refuse(completion, KW_NOT_FOUND, std::string_view(why));
  }
  if (why.empty() && !Write(user.name, out)) why = "no_identity: the user name is too long";
  if (!why.empty()) {
    refused_tokens_.Add();
    // Of one that seems old nobody can tell, but then the other member finds ours to be of later than now.
    if (why.starts_with("not_yet_valid")) TellClocks(why);
    return Refuse(completion, KW_UNAUTHENTICATED, std::string_view(why));
  }
  out->shown_at = user.revision;
  out->holds_ns = user.holds_ns;
  if (user.lifetime_ns != 0) out->lifetime_ns = user.lifetime_ns;
  if (purpose == kTokenLogoutCheck && !options_.has_jwt) out->lifetime_ns = options_.token_ttl_ns + kHoldsNsMax;
  return KW_OK;
}

std::string Authenticator::JudgeToken(const kw_evidence& evidence, TokenUser* out) {
  const std::string_view token = View(evidence.primary);
  const std::string_view purpose = View(evidence.secondary);
  const bool is_use = purpose != kTokenCheckOnly && purpose != kTokenStreamCheck;
  const Now now = ReadClocks();
  if (!options_.has_jwt) return signed_tokens_.Judge(token, View(evidence.token_key), now, is_use, out);
  return JudgeJwt(*CurrentKeys(), token, now.wall_ns, out);
}

std::shared_ptr<const JwtKeys> Authenticator::CurrentKeys() {
  const std::lock_guard<std::mutex> lock(mutex_);
  return keys_;
}

int32_t Authenticator::IssueToken(const kw_principal& principal, kw_slice token_key, kw_credential* out,
                                  kw_error* error) {
  const std::string_view name(principal.name, principal.len);
  const Now now = ReadClocks();
  std::string token;
  if (options_.has_jwt) {
    const std::shared_ptr<const JwtKeys> keys = CurrentKeys();
    if (!keys->can_sign()) {  // As etcd says it.
      return Fail(error, KW_FAILED_PRECONDITION, "auth: token signing attempted with verify-only key");
    }
    token = IssueJwt(*keys, name, principal.shown_at, (now.wall_ns + options_.token_ttl_ns) / 1'000'000'000);
  } else if (token_key.len != 0) {
    token = SignedTokens::Issue(name, principal.shown_at, View(token_key), now);
  } else {
    return Fail(error, KW_FAILED_PRECONDITION,
                "cannot issue a token: the cluster has not generated its token key yet");
  }
  if (!token.empty() && Write(token, out)) return KW_OK;
  if (token.empty()) return Fail(error, KW_INTERNAL, "cannot issue a token: signing failed");
  return Fail(error, KW_INTERNAL, "cannot issue a token of ", token.size(), " bytes: the limit is ",
              sizeof out->text, ". Use a smaller key or a shorter user name.");
}

// ---- keys that change -----------------------------------------------------------------------------

void Authenticator::WatchKeys() {
  pthread_setname_np(pthread_self(), "auth-jwt-keys");
  ChangeFinder<KeyTexts> changes(key_texts_);
  std::string told;  // The last trouble: each is logged once.
  const auto look = [&]() -> std::string {
    KeyTexts texts;
    Fault fault = ReadKeyTexts(options_, &texts);
    if (!fault.text.empty()) return fault.option + (": " + fault.text);
    if (!changes.HasSettled(texts)) return told;
    if (texts == key_texts_) return "";
    std::shared_ptr<const JwtKeys> keys = MakeKeys(options_, texts, &fault);
    if (keys == nullptr) return fault.option + (": " + fault.text);
    key_texts_ = std::move(texts);
    TakeKeys(std::move(keys));
    return "";
  };
  std::unique_lock<std::mutex> lock(mutex_);
  const std::chrono::milliseconds interval(options_.poll_interval_ms);
  while (!stopping_.wait_for(lock, interval, [this] { return !is_running_; })) {
    lock.unlock();
    const std::string trouble = look();
    if (!trouble.empty() && trouble != told) {
      log_.Error(
          "jwt_keys_rejected",
          {{"reason", trouble}, {"hint", "the previous keys stay in use until the files are corrected"}});
    }
    told = trouble;
    lock.lock();
  }
}

// What the old ones have signed ends with them: whoever has found such a key could sign anything.
void Authenticator::TakeKeys(std::shared_ptr<const JwtKeys> keys) {
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    keys_ = keys;
  }
  log_.Info("jwt_keys_loaded", {{"method", keys->method_name()}, {"can_sign", keys->can_sign()}});
  WarnIfWeak(*keys);
}

void Authenticator::WarnIfWeak(const JwtKeys& keys) {
  if (keys.weakness().empty()) return;
  log_.Warn("jwt_key_weak", {{"method", keys.method_name()}, {"reason", keys.weakness()}});
}

}  // namespace keyway::auth_password
