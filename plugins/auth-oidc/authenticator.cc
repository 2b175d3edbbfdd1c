// SPDX-License-Identifier: Apache-2.0
#include "authenticator.h"

#include <pthread.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <optional>

#include "keyway/http/client.hpp"

namespace keyway::auth_oidc {
namespace {

constexpr size_t kTokenBytesMax = size_t{32} << 10;
constexpr size_t kVerifiedBytesMax = size_t{16} << 20;
// A connection asks again after this time, which bounds how long a withdrawn key keeps working.
constexpr uint64_t kHoldNs = 10'000'000'000;
constexpr uint64_t kFailureLogIntervalNs = 300'000'000'000;
constexpr uint64_t kGroupsLogIntervalNs = 10'000'000'000;
constexpr double kNsPerSecond = 1e9;
constexpr double kLifetimeMaxS = 1e9;

size_t EstimateBytes(const Identity& identity) {
  size_t bytes = 256 + identity.name.size();
  for (const std::string& group : identity.groups) bytes += sizeof(std::string) + group.size();
  return bytes;
}

// Leaves the token to the next authenticator.
int32_t PassOn(kw_completion* completion, const Refusal& refusal) {
  return Refuse(completion, KW_NOT_FOUND, std::string_view(FormatRefusal(refusal)));
}

void RefuseOverload(const std::optional<authentication::Question>& dropped) {
  if (!dropped) return;
  Refuse(dropped->completion, KW_RESOURCE_EXHAUSTED,
         "too many tokens are waiting for verification. Retry later.");
}

}  // namespace

int32_t Authenticator::Create(const kw_host* host, const ConfigReader& config,
                              std::unique_ptr<Authenticator>* out, kw_error*) {
  *out = std::make_unique<Authenticator>(host, ReadOptions(config));
  return KW_OK;
}

int32_t Authenticator::Start(kw_error* error) {
  if (HostService<kw_clock>(host_, KW_CLOCK) == nullptr) {
    return Fail(error, KW_FAILED_PRECONDITION, "the host does not provide the service keyway.clock/1");
  }
  log_ = Logger(host_);
  clock_ = Clock(host_);
  refusals_ = Counter(host_, "keyway_auth_refusals_total",
                      "Passwords, tokens and certificates that an authenticator refused.",
                      {LogField("role", "client"), LogField("reason", "token")});
  refresh_failures_ =
      Counter(host_, "keyway_oidc_refresh_failures_total",
              "Failed attempts to load the keys of an OIDC issuer.", {{"issuer", options_.issuer}});
  key_count_ = Gauge(host_, "keyway_oidc_keys", "Signature keys of an OIDC issuer that this member trusts.",
                     {{"issuer", options_.issuer}});
  auto keys = std::make_shared<KeySet>();
  const KeySource source(options_, /*stop_fd=*/-1);
  if (!options_.jwks_file.empty()) {
    const MaybeKeyError failure = source.Fetch(keys.get());
    if (failure && failure->PreventsStart()) {
      return Fail(error, KW_INVALID_ARGUMENT, "jwks_file: ", std::string_view(failure->text));
    }
    if (!failure) InstallKeys(std::move(keys), "file");
  } else if (!source.LoadCopy(log_, keys.get()).has_value()) {
    is_copy_current_ = true;
    InstallKeys(std::move(keys), "cache");
  }
  stop_fd_ = eventfd(0, EFD_CLOEXEC);
  if (stop_fd_ < 0) return Fail(error, KW_RESOURCE_EXHAUSTED, "eventfd failed with errno ", errno);
  is_running_ = true;
  const int32_t code = Guard(error, [this]() -> int32_t {
    verifier_.thread = std::thread([this] { RunWorker(&verifier_, "auth-oidc"); });
    if (options_.HasLoginEndpoint()) {
      requester_.thread = std::thread([this] { RunWorker(&requester_, "auth-oidc-login"); });
    }
    refresher_ = std::thread([this] { RunRefresher(); });
    return KW_OK;
  });
  if (code != KW_OK) Stop();
  return code;
}

void Authenticator::Stop() {
  {
    const std::lock_guard lock(mutex_);
    is_running_ = false;
  }
  eventfd_write(stop_fd_, 1);
  verifier_.wakeup.notify_all();
  requester_.wakeup.notify_all();
  refresher_wakeup_.notify_all();
  for (std::thread* thread : {&verifier_.thread, &requester_.thread, &refresher_}) {
    if (thread->joinable()) thread->join();
  }
  close(std::exchange(stop_fd_, -1));
  for (QuestionQueue* queue : {&verifier_.queue, &requester_.queue, &awaiting_keys_}) {
    while (!queue->empty()) Refuse(queue->Take().completion, KW_UNAVAILABLE, "the authenticator is stopping");
  }
}

// The cached identities were read with the previous rules, so they are dropped.
int32_t Authenticator::Apply(const ConfigReader& config, kw_error*) {
  auto rules = std::make_shared<const Options>(ReadOptions(config));
  Trust previous;  // It is freed outside the lock.
  const std::lock_guard lock(mutex_);
  rules_.swap(rules);
  previous = std::exchange(trust_, Trust{.keys = trust_.keys});
  return KW_OK;
}

int32_t Authenticator::IssueToken(const kw_principal*, kw_slice, kw_credential*, kw_error* error) {
  return Fail(error, KW_UNIMPLEMENTED, "auth-oidc issues no tokens; the issuer does");
}

// ---- tokens -----------------------------------------------------------------------------------------------

int32_t Authenticator::Authenticate(const kw_evidence* evidence, kw_principal* out,
                                    kw_completion* completion) {
  if (evidence->kind != KW_EVIDENCE_TOKEN) return KW_INVALID_ARGUMENT;
  const std::string_view text = View(evidence->primary);
  if (text.size() > kTokenBytesMax)
    return PassOn(completion, {Reason::kOther, "the token is longer than 32 KiB"});
  const Question question = {
      .completion = completion, .maybe_evidence = evidence, .principal = out, .asked_ns = clock_.MonoNs()};
  if (AnswerFromCache(question)) return KW_PENDING;
  if (ParseGrant(options_, text)) {
    if (!options_.token_url.empty()) return Enqueue(question, &requester_);
    Deny(question,
         {Reason::kOther, "a confidential client needs token_url, client_id and client_secret_file"},
         /*is_public=*/true);
    return KW_PENDING;
  }
  const TokenSet tokens = SplitTokens(text);
  const std::optional<jwt::Token> token = jwt::ParseToken(tokens.id_token);
  if (!token) return PassOn(completion, {Reason::kOther, "the token is not a JWT"});
  if (const MaybeRefusal refusal = CheckIssuer(options_, *token)) return PassOn(completion, *refusal);
  if (const MaybeRefusal refusal = CheckHeader(options_, *token)) {
    Deny(question, *refusal, /*is_public=*/false);
    return KW_PENDING;
  }
  const bool needs_user_info = !tokens.access_token.empty() && !options_.userinfo_url.empty();
  return Enqueue(question, needs_user_info ? &requester_ : &verifier_);
}

int32_t Authenticator::Enqueue(const Question& question, Worker* worker) {
  std::optional<Question> dropped;
  {
    const std::lock_guard lock(mutex_);
    if (!is_running_) return KW_UNAVAILABLE;
    dropped = worker->queue.Add(question);
  }
  worker->wakeup.notify_one();
  RefuseOverload(dropped);
  return KW_PENDING;
}

bool Authenticator::AnswerFromCache(const Question& question) {
  const std::string hash = HashText(View(question.maybe_evidence->primary));
  std::shared_ptr<const Identity> identity;
  {
    const std::lock_guard lock(mutex_);
    const auto found = trust_.verified.find(hash);
    if (found == trust_.verified.end()) return false;
    identity = found->second;
  }
  Accept(question, *identity);
  return true;
}

void Authenticator::RunWorker(Worker* worker, const char* name) {
  pthread_setname_np(pthread_self(), name);
  std::unique_lock lock(mutex_);
  while (true) {
    worker->wakeup.wait(lock, [this, worker] { return !is_running_ || !worker->queue.empty(); });
    if (!is_running_) return;
    const Question question = worker->queue.Take();
    lock.unlock();
    VerifyOrFail(question, /*may_refresh=*/true);
    lock.lock();
  }
}

void Authenticator::VerifyOrFail(const Question& question, bool may_refresh) {
  kw_error error = NoError();
  const int32_t code = Guard(&error, [&]() -> int32_t {
    Verify(question, may_refresh);
    return KW_OK;
  });
  if (code != KW_OK) Complete(question.completion, code, &error);
}

void Authenticator::Verify(const Question& question, bool may_refresh) {
  // A client often sends many requests with a new token at once.
  if (AnswerFromCache(question)) return;
  const std::string_view text = View(question.maybe_evidence->primary);
  const std::optional<jwt::Json> grant = ParseGrant(options_, text);
  TokenSet tokens = grant ? TokenSet() : SplitTokens(text);
  if (!grant && (tokens.access_token.empty() || options_.userinfo_url.empty())) {
    return VerifyTokens(question, tokens, /*is_redeemed=*/false, may_refresh);
  }
  // Without this limit, a silent issuer would cost each queued question a whole timeout.
  if ((clock_.MonoNs() - question.asked_ns) / 1'000'000 >
      static_cast<uint64_t>(options_.download_timeout_ms)) {
    return Deny(question, {Reason::kUnavailable, "the issuer answers too slowly; try again later"},
                /*is_public=*/true);
  }
  if (grant) {
    const MaybeRefusal refusal = IssuerClient(options_, stop_fd_).RedeemGrant(*grant, &tokens);
    if (refusal) return Deny(question, *refusal, /*is_public=*/true);
  }
  const std::optional<jwt::Token> token = jwt::ParseToken(tokens.id_token);
  MaybeRefusal refusal =
      token ? CheckIssuer(options_, *token) : Refusal{Reason::kOther, "the ID token is not a signed JWT"};
  if (!refusal) refusal = CheckHeader(options_, *token);
  if (refusal) return Deny(question, *refusal, /*is_public=*/true);
  AwaitKeysFor(*token);
  VerifyTokens(question, tokens, /*is_redeemed=*/grant.has_value(), /*may_refresh=*/false);
}

void Authenticator::VerifyTokens(const Question& question, const TokenSet& tokens, bool is_redeemed,
                                 bool may_refresh) {
  jwt::Token token = jwt::ParseToken(tokens.id_token).value();
  std::unique_lock lock(mutex_);
  const std::shared_ptr<const KeySet> keys = trust_.keys;
  const std::shared_ptr<const Options> rules = rules_;
  lock.unlock();
  MaybeRefusal refusal = keys == nullptr ? std::nullopt : CheckSignature(token, keys->keys);
  if (keys == nullptr || refusal) {
    if (may_refresh && WaitForRefresh(question, keys.get())) return;
    if (refusal) return Deny(question, *refusal, /*is_public=*/false);
    Refuse(question.completion, KW_UNAVAILABLE,
           "cannot verify the token: this member has not loaded the issuer's keys. See oidc_refresh_failed "
           "in its log.");
    return;
  }
  auto identity = std::make_shared<Identity>();
  std::string session;
  refusal = ReadClaims(*rules, tokens.access_token, &token, identity.get());
  if (!refusal && is_redeemed) refusal = FormatSession(tokens, &session);
  if (refusal) return Deny(question, *refusal, /*is_public=*/true);
  std::string hash = HashText(View(question.maybe_evidence->primary));
  lock.lock();
  // A grant is not cached, because it must work only once.
  if (!is_redeemed && trust_.keys == keys && rules_ == rules) {
    if (trust_.verified_bytes > kVerifiedBytesMax) trust_ = {.keys = keys};
    trust_.verified_bytes += EstimateBytes(*identity);
    trust_.verified.emplace(std::move(hash), identity);
  }
  lock.unlock();
  kw_principal* const out = question.principal;
  if (is_redeemed && kw_mark_external(out) != 0 && out->session != nullptr) {
    out->session->write(out->session->self, Slice(session));
  }
  Accept(question, *identity);
}

MaybeRefusal Authenticator::ReadClaims(const Options& rules, const std::string& access_token,
                                       jwt::Token* token, Identity* out) {
  MaybeRefusal refusal = ReadValidity(rules, *token, out);
  if (!refusal && !access_token.empty()) {
    if (options_.userinfo_url.empty()) {
      return Refusal{Reason::kOther, "an access token came with the ID token, but userinfo_url is not set"};
    }
    refusal = CheckTimes(options_, *out, static_cast<double>(clock_.WallNs()) / kNsPerSecond);
    if (!refusal) refusal = IssuerClient(options_, stop_fd_).AddUserInfo(access_token, token);
  }
  if (!refusal) refusal = ReadIdentity(rules, *token, out);
  if (!refusal && out->groups.empty() && !rules.mapped_names.contains(out->name))
    LogMissingGroups(rules, *token);
  return refusal;
}

// The host refuses an identity that matches no rule, but it does not know the claims.
void Authenticator::LogMissingGroups(const Options& rules, const jwt::Token& token) {
  {
    const std::lock_guard lock(mutex_);
    if (clock_.MonoNs() < next_groups_log_ns_) return;
    next_groups_log_ns_ = clock_.MonoNs() + kGroupsLogIntervalNs;
  }
  log_.Warn(
      "oidc_groups_missing",
      {{"issuer", options_.issuer}, {"groups_claim", rules.groups_claim}, {"claims", ListClaimNames(token)}});
}

void Authenticator::Accept(const Question& question, const Identity& identity) {
  const double now_s = static_cast<double>(clock_.WallNs()) / kNsPerSecond;
  const MaybeRefusal refusal = CheckTimes(options_, identity, now_s);
  if (refusal) return Deny(question, *refusal, /*is_public=*/true);
  kw_principal* const out = question.principal;
  if (kw_mark_external(out) == 0) {
    return Deny(question, {Reason::kOther, "the host does not support external identities"},
                /*is_public=*/false);
  }
  out->len = static_cast<uint32_t>(identity.name.copy(out->name, sizeof out->name));
  const double lifetime_s = std::min(identity.expires_s - now_s, kLifetimeMaxS);
  out->lifetime_ns = std::max<uint64_t>(1, static_cast<uint64_t>(lifetime_s * kNsPerSecond));
  out->holds_ns = std::min(kHoldNs, out->lifetime_ns);
  for (const std::string& group : identity.groups) out->groups->write(out->groups->self, Slice(group));
  Complete(question.completion, KW_OK);
}

void Authenticator::Deny(const Question& question, const Refusal& refusal, bool is_public) {
  if (refusal.reason == Reason::kUnavailable) {
    Refuse(question.completion, KW_UNAVAILABLE, std::string_view(refusal.text));
    return;
  }
  refusals_.Add();
  kw_error error = NoError();
  FailDetail(&error, KW_UNAUTHENTICATED, is_public ? KW_DETAIL_REASON_IS_PUBLIC : KW_DETAIL_NONE,
             std::string_view(FormatRefusal(refusal)));
  Complete(question.completion, KW_UNAUTHENTICATED, &error);
}

// ---- keys -------------------------------------------------------------------------------------------------

bool Authenticator::WaitForRefresh(const Question& question, const KeySet* maybe_tried) {
  std::optional<Question> dropped;
  {
    const std::lock_guard lock(mutex_);
    const bool has_new_keys = trust_.keys.get() != maybe_tried;
    if (!has_new_keys && clock_.MonoNs() < refresh_allowed_ns_) return false;
    dropped = (has_new_keys ? verifier_.queue : awaiting_keys_).Add(question);
  }
  refresher_wakeup_.notify_one();
  RefuseOverload(dropped);
  return true;
}

// A redeemed grant cannot be queued again, and the refresher must not wait for the UserInfo endpoint.
void Authenticator::AwaitKeysFor(const jwt::Token& token) {
  std::unique_lock lock(mutex_);
  const std::shared_ptr<const KeySet> keys = trust_.keys;
  lock.unlock();
  if (keys != nullptr && !CheckSignature(token, keys->keys)) return;
  lock.lock();
  if (trust_.keys != keys || clock_.MonoNs() < refresh_allowed_ns_) return;
  is_requester_waiting_ = true;
  refresher_wakeup_.notify_one();
  requester_.wakeup.wait(lock, [this] { return !is_running_ || !is_requester_waiting_; });
}

void Authenticator::RunRefresher() {
  pthread_setname_np(pthread_self(), "auth-oidc-keys");
  while (true) {
    bool is_refreshed = false;
    Guard(nullptr, [&]() -> int32_t {
      is_refreshed = RefreshKeys();
      return KW_OK;
    });
    std::unique_lock lock(mutex_);
    if (!is_running_) return;
    refresh_allowed_ns_ = clock_.MonoNs() + options_.retry_interval_ns;
    is_requester_waiting_ = false;
    requester_.wakeup.notify_one();
    QuestionQueue waiting = std::exchange(awaiting_keys_, QuestionQueue(kQuestionsMax));
    lock.unlock();
    while (!waiting.empty()) VerifyOrFail(waiting.Take(), /*may_refresh=*/false);
    const bool is_relaxed = is_refreshed && options_.jwks_file.empty();
    const std::chrono::nanoseconds pause(is_relaxed ? options_.refresh_interval_ns
                                                    : options_.retry_interval_ns);
    lock.lock();
    refresher_wakeup_.wait_for(
        lock, pause, [this] { return !is_running_ || !awaiting_keys_.empty() || is_requester_waiting_; });
    if (!is_running_) return;
  }
}

bool Authenticator::RefreshKeys() {
  const KeySource source(options_, stop_fd_);
  auto keys = std::make_shared<KeySet>();
  const MaybeKeyError failure = source.Fetch(keys.get());
  std::unique_lock lock(mutex_);
  if (!is_running_) return false;
  const std::shared_ptr<const KeySet> previous = trust_.keys;
  lock.unlock();
  if (!failure || !keys->skipped.empty()) LogSkippedKeys(*keys);
  const bool is_file = !options_.jwks_file.empty();
  // An operator withdraws all keys with an empty list in the file. No other set without a usable key replaces the keys.
  if (failure && !(is_file && failure->fault == KeyFault::kEmpty)) {
    refresh_failures_.Add();
    if (clock_.MonoNs() < next_failure_log_ns_) return false;
    next_failure_log_ns_ = clock_.MonoNs() + kFailureLogIntervalNs;
    log_.Warn("oidc_refresh_failed", {{"issuer", options_.issuer},
                                      {"reason", failure->text},
                                      {"cached_keys", previous == nullptr ? 0 : previous->keys.size()}});
    return false;
  }
  const bool had_failed = std::exchange(next_failure_log_ns_, 0) != 0;
  const bool is_changed = previous == nullptr || previous->text != keys->text;
  if (is_changed || had_failed) InstallKeys(keys, is_file ? "file" : "issuer");
  if (is_file || (is_copy_current_ && !is_changed)) return true;
  const MaybeKeyError save_failure = source.SaveCopy(log_, *keys);
  is_copy_current_ = !save_failure;
  if (save_failure)
    log_.Warn("oidc_keys_not_saved", {{"issuer", options_.issuer}, {"reason", save_failure->text}});
  return true;
}

// Logs each skipped key once for as long as it stays in the set.
void Authenticator::LogSkippedKeys(const KeySet& keys) {
  const auto logged = std::exchange(logged_skips_, {});
  for (const jwt::SkippedKey& key : keys.skipped) {
    const auto skip = logged_skips_.emplace(http::SanitizeServerText(key.id), key.reason).first;
    if (logged.contains(*skip)) continue;
    log_.Warn("oidc_key_skipped",
              {{"issuer", options_.issuer}, {"kid", skip->first}, {"reason", key.reason}});
  }
}

// The tokens that the previous keys verified are forgotten, because the issuer may have withdrawn a key.
void Authenticator::InstallKeys(std::shared_ptr<const KeySet> keys, std::string_view source) {
  const size_t count = keys->keys.size();
  Trust previous;  // It is freed outside the lock.
  {
    const std::lock_guard lock(mutex_);
    previous = std::exchange(trust_, Trust{.keys = std::move(keys)});
  }
  key_count_.Set(count);
  log_.Info("oidc_keys_loaded", {{"issuer", options_.issuer}, {"source", source}, {"keys", count}});
}

}  // namespace keyway::auth_oidc
