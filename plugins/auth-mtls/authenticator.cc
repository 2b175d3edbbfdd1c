// SPDX-License-Identifier: Apache-2.0
//
// The thread, the questions, and the material that is handed out.
#include "authenticator.h"

#include <openssl/sha.h>
#include <pthread.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstring>
#include <set>

#include "keyway/uri_san.hpp"
#include "keyway/url.hpp"

namespace keyway::auth_mtls {
namespace {

int64_t NowS(const Clock& clock) { return static_cast<int64_t>(clock.WallNs() / 1'000'000'000); }

uint64_t ToGaugeValue(int64_t time_s) { return static_cast<uint64_t>(std::max<int64_t>(time_s, 0)); }

// Returns a hash of the issuer and the serial number of each revoked certificate. The hashes do not depend on the order
// or the dates of the CRLs, so members that refuse the same certificates have the same set.
std::set<uint64_t> HashRevocations(const Material& material) {
  std::set<uint64_t> hashes;
  const tls::BioPtr bio = tls::Memory(Slice(material.lists_pem));
  while (X509_CRL* const next = PEM_read_bio_X509_CRL(bio.get(), nullptr, nullptr, nullptr)) {
    const tls::CrlPtr list(next);
    const std::string issuer = std::to_string(X509_NAME_hash(X509_CRL_get_issuer(next))) + " ";
    STACK_OF(X509_REVOKED)* const entries = X509_CRL_get_REVOKED(next);
    for (int i = 0; i < sk_X509_REVOKED_num(entries); ++i) {
      const ASN1_INTEGER* const serial = X509_REVOKED_get0_serialNumber(sk_X509_REVOKED_value(entries, i));
      std::string text = issuer;
      text.append(reinterpret_cast<const char*>(ASN1_STRING_get0_data(serial)),
                  static_cast<size_t>(ASN1_STRING_length(serial)));
      unsigned char digest[SHA256_DIGEST_LENGTH];
      SHA256(reinterpret_cast<const unsigned char*>(text.data()), text.size(), digest);
      uint64_t hash = 0;
      for (size_t at = 0; at < sizeof hash; ++at) hash = hash << 8 | digest[at];
      hashes.insert(hash);
    }
  }
  ERR_clear_error();
  return hashes;
}

// A kw_tls with what its slices point into.
struct HandedOut final : kw_tls {
  std::shared_ptr<const Material> material;
  std::string min_version_text;
  std::string ciphers_text;
};

// Of the certificates shown: equal digests, equal certificates.
std::string DigestOf(const kw_evidence& evidence) {
  std::string digests(2 * SHA256_DIGEST_LENGTH, '\0');
  auto* const at = reinterpret_cast<unsigned char*>(digests.data());
  SHA256(evidence.primary.ptr, evidence.primary.len, at);
  SHA256(evidence.secondary.ptr, evidence.secondary.len, at + SHA256_DIGEST_LENGTH);
  return digests;
}

constexpr char kSharedCaHint[] =
    "ca_file and peer_ca_file trust the same CA, so a client certificate may be accepted on the peer port; "
    "use a separate CA for members";

// Reports what works but is probably a mistake. The host takes warnings through the item "keyway.warnings", and names
// this member's peer URLs in "keyway.own_peer_urls".
void ReportWarnings(const OptionCheck& check, const Options& options, const Material* maybe_client,
                    const Material* maybe_peer) {
  if (!check.Has("keyway.warnings")) return;
  const auto warn = [&](const std::string& text) { check.Fault("keyway.warnings", text); };
  for (const auto& [files, material] :
       {std::pair(&options.client, maybe_client), std::pair(&options.peer, maybe_peer)}) {
    if (material == nullptr) continue;
    for (const std::string& warning : WarningsOf(*files, *material, material->expiries, time(nullptr))) warn(warning);
  }
  const std::vector<std::string> roles = check.Strings("tls_roles");
  if (maybe_client != nullptr && std::ranges::count(roles, "client-server") == 0) {
    warn("cert_file is set, but no [[api]] listens on https://, so clients are not asked for a certificate");
  }
  if (maybe_peer == nullptr) return;
  if (std::ranges::none_of(roles, [](const std::string& role) { return role.starts_with("peer"); })) {
    warn("peer_cert_file is set, but no peer URL of this member is https://, so members are not asked for a certificate");
  }
  if (maybe_client != nullptr && !SharedRootOf(*maybe_client, *maybe_peer).empty()) warn(kSharedCaHint);
  if (tls::HasOnlyUriNames(maybe_peer->leaf.get())) {
    if (!options.peer_policy.allowed_hostnames.empty() || !options.peer_policy.allowed_cns.empty()) return;
    return warn(options.peer.chain.Text() +
                ": the certificate has only URI SANs, which needs [transport] peer_name_check = \"off\". Any "
                "certificate of the CA is then accepted, so list the members' URIs in peer_allowed_hostnames");
  }
  for (const std::string& text : check.Strings("keyway.own_peer_urls")) {
    Url url;
    std::string ignored;
    if (!ParseUrl(text, &url, &ignored) || !url.is_tls) continue;
    const std::string host = FindCertificateHost(url);
    if (tls::IsFor(maybe_peer->leaf.get(), host)) continue;
    warn(options.peer.chain.Text() + ": " + maybe_peer->description + " has no SAN for " + host +
         ", so other members cannot connect to " + text + "; use this member's own certificate");
  }
}

}  // namespace

int32_t Authenticator::Create(const kw_host* host, const ConfigReader& config,
                              std::unique_ptr<Authenticator>* out, kw_error* error) {
  Options options;
  if (const std::optional<Fault> fault = ReadOptions(config, &options)) {
    return FailDetail(error, KW_INVALID_ARGUMENT, KW_DETAIL_BAD_CONFIG, std::string_view(fault->Text()));
  }
  *out = std::make_unique<Authenticator>(host, std::move(options));
  return KW_OK;
}

void Authenticator::Check(const OptionCheck& check) {
  const auto tell = [&](const Fault& fault) {
    check.Fault(fault.at.option, (fault.at.is_set() ? "\"" + fault.at.path + "\": " : "") + fault.why);
  };
  Options options;
  if (const std::optional<Fault> fault = ReadOptions(check, &options)) return tell(*fault);
  const auto load = [&](const Files& files) -> std::shared_ptr<Material> {
    if (!files.chain.is_set()) return nullptr;
    PemSet pem;
    const std::vector<Fault> faults = ReadPemSet(files, &pem);
    for (const Fault& fault : faults) tell(fault);
    if (!faults.empty()) return nullptr;
    Fault fault;
    std::shared_ptr<Material> material = MakeMaterial(files, std::move(pem), &fault);
    if (material == nullptr) tell(fault);
    return material;
  };
  const std::shared_ptr<Material> client = load(options.client), peer = load(options.peer);
  ReportWarnings(check, options, client.get(), peer.get());
  check.Each("tls_roles", [&](const std::string& role) {
    const bool is_client = role.starts_with("client");
    if ((is_client ? options.client : options.peer).chain.is_set()) return "";
    return is_client
               ? "there is no certificate for clients: set cert_file and key_file of [auth]"
               : "there is no certificate for members: set peer_cert_file, peer_key_file and peer_ca_file "
                 "of [auth]";
  });
}

int32_t Authenticator::Start(kw_error* error) {
  log_ = Logger(host_);
  clock_ = Clock(host_);
  if (HostService<kw_clock>(host_, KW_CLOCK) == nullptr) {
    return Fail(error, KW_FAILED_PRECONDITION, "no clock service");
  }
  int32_t code = StartPort(&client_, "client", options_.client, error);
  if (code == KW_OK) code = StartPort(&peer_, "peer", options_.peer, error);
  if (code != KW_OK) return code;
  const std::string shared = client_.current == nullptr || peer_.current == nullptr
                                 ? ""
                                 : SharedRootOf(*client_.current, *peer_.current);
  if (!shared.empty()) {
    log_.Warn("clients_could_be_members", {{"authority", shared}, {"hint", kSharedCaHint}});
  }
  is_running_ = true;
  thread_ = std::thread([this] { ThreadMain(); });
  return KW_OK;
}

int32_t Authenticator::StartPort(Port* port, const char* name, const Files& files, kw_error* error) {
  port->name = name;
  for (size_t i = 0; i < tls::kRefusalCount; ++i) {
    port->refusals[i] =
        Counter(host_, "keyway_auth_refusals_total", "Certificates that the authenticator refused.",
                {LogField("role", name), LogField("reason", tls::kRefusalNames[i])});
  }
  if (!files.chain.is_set()) return KW_OK;
  port->files = &files;
  const LogField label("port", name);
  port->expiry = Gauge(host_, "keyway_tls_certificate_expiry_timestamp_seconds",
                       "Earliest expiry among this node's certificate and the CAs that the port depends on, in Unix time.", {label});
  port->renewal_due =
      Gauge(host_, "keyway_tls_certificate_renewal_due_timestamp_seconds",
            "Earliest Unix time at which this node's certificate or one of its CAs has a sixth of its lifetime left, or 30 days if that is less.",
            {label});
  port->lists_due =
      Gauge(host_, "keyway_tls_crl_next_update_timestamp_seconds",
            "Earliest nextUpdate of the loaded CRLs, in Unix time; 0 if there is no CRL.", {label});
  port->revoked_count =
      Gauge(host_, "keyway_tls_revoked_certificates", "Certificates that the loaded CRLs revoke.", {label});
  port->revoked_hash =
      Gauge(host_, "keyway_tls_revoked_certificates_hash",
            "Hash of the certificates that the loaded CRLs revoke. It should be equal on all members.", {label});
  port->is_rejected =
      Gauge(host_, "keyway_tls_files_rejected",
            "1 if the TLS files changed but are not usable, so that the previous ones stay in use.", {label});
  port->reloads =
      Counter(host_, "keyway_tls_reloads_total", "Successful reloads of changed TLS files.", {label});
  port->reload_failures =
      Counter(host_, "keyway_tls_reload_failures_total",
              "Failed reloads of changed TLS files. The previous files stay in use.", {label});
  PemSet pem;
  const auto refuse = [&](const Fault& fault) {
    return Fail(error, KW_INVALID_ARGUMENT, std::string_view(fault.Text()));
  };
  if (const std::vector<Fault> faults = ReadPemSet(files, &pem); !faults.empty()) return refuse(faults[0]);
  port->changes = ChangeFinder<PemSet>(pem);
  Fault fault;
  std::shared_ptr<Material> material = MakeMaterial(files, std::move(pem), &fault);
  if (material == nullptr) return refuse(fault);
  Publish(port, std::move(material));
  return KW_OK;
}

void Authenticator::Publish(Port* port, std::shared_ptr<Material> material) {
  port->expiries = material->expiries;
  port->used_cas.clear();
  port->lists_due.Set(static_cast<uint64_t>(material->lists_due_s));
  const std::set<uint64_t> revocations = HashRevocations(*material);
  uint32_t hash = 0;  // Every metrics format prints 32 bits exactly.
  for (const uint64_t one : revocations) hash += static_cast<uint32_t>(one);
  port->revoked_count.Set(revocations.size());
  port->revoked_hash.Set(hash);
  port->is_rejected.Set(0);
  port->warnings.clear();
  Warn(port, *material);
  const std::lock_guard<std::mutex> lock(mutex_);
  material->generation = port->current == nullptr ? 1 : port->current->generation + 1;
  log_.Info("tls_material_loaded", {{"port", port->name},
                                    {"generation", material->generation},
                                    {"certificate", material->description},
                                    {"expires_s", material->expiries.FindEarliestTime()}});
  port->current = std::move(material);
}

// Also of what has become true since the files were read: a certificate runs out while the node is running.
void Authenticator::Warn(Port* port, const Material& material) {
  const int64_t now_s = NowS(clock_);
  port->expiry.Set(ToGaugeValue(port->expiries.FindEarliestTime()));
  port->renewal_due.Set(ToGaugeValue(port->expiries.FindEarliestRenewalTime()));
  const Expiry* const due = port->expiries.FindDue(now_s);
  if (std::string name = due == nullptr ? "" : due->DescribeCertificate(); name != port->due_name) {
    port->due_expiry.Set(0);
    port->due_name = std::move(name);
    if (due != nullptr) {
      port->due_expiry =
          Gauge(host_, "keyway_tls_due_certificate_expiry_timestamp_seconds",
                "Expiry of the named certificate while its renewal is due, in Unix time; 0 after the renewal.",
                {LogField("port", port->name), LogField("certificate", port->due_name)});
    }
  }
  if (due != nullptr) port->due_expiry.Set(ToGaugeValue(due->time_s));
  std::vector<std::string> warnings = WarningsOf(*port->files, material, port->expiries, now_s);
  for (const std::string& warning : warnings) {
    if (std::find(port->warnings.begin(), port->warnings.end(), warning) != port->warnings.end()) continue;
    log_.Warn("tls_material_warning", {{"port", port->name}, {"warning", warning}});
  }
  port->warnings = std::move(warnings);
}

void Authenticator::Stop() {
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    is_running_ = false;
  }
  changed_.notify_all();
  if (thread_.joinable()) thread_.join();
}

void Authenticator::ThreadMain() {
  pthread_setname_np(pthread_self(), "auth-mtls");
  auto next_look = std::chrono::steady_clock::now();
  std::unique_lock<std::mutex> lock(mutex_);
  while (is_running_) {
    if (questions_.empty()) {
      changed_.wait_until(lock, next_look, [this] { return !is_running_ || !questions_.empty(); });
    }
    std::deque<Question> questions;
    questions.swap(questions_);
    const bool is_ending = !is_running_;
    lock.unlock();
    for (const Question& question : questions) {
      if (is_ending) {
        Refuse(question.completion, KW_UNAVAILABLE, "the authenticator is stopping");
      } else {
        Answer(question);
      }
    }
    if (!is_ending && std::chrono::steady_clock::now() >= next_look) {
      Look(&client_);
      Look(&peer_);
      next_look = std::chrono::steady_clock::now() + std::chrono::milliseconds(options_.poll_interval_ms);
    }
    lock.lock();
  }
  // Nothing is taken any more; what came in between is told so.
  for (const Question& question : questions_) {
    Refuse(question.completion, KW_UNAVAILABLE, "the authenticator is stopping");
  }
  questions_.clear();
}

void Authenticator::Look(Port* port) {
  if (port->files == nullptr) return;
  std::shared_ptr<const Material> current;
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    current = port->current;
  }
  Warn(port, *current);
  PemSet pem;
  const std::vector<Fault> faults = ReadPemSet(*port->files, &pem);
  if (!faults.empty()) return ReportTrouble(port, faults[0].Text());
  const bool has_settled = port->changes.HasSettled(pem);
  if (pem == current->pem) {
    if (!std::exchange(port->logged_error, "").empty()) {
      port->is_rejected.Set(0);
      log_.Info("tls_material_mended",
                {{"port", port->name}, {"hint", "the files on disk match the loaded ones again"}});
    }
    return;
  }
  if (!has_settled) return;
  Fault fault;
  std::shared_ptr<Material> material = MakeMaterial(*port->files, std::move(pem), &fault);
  if (material == nullptr) return ReportTrouble(port, fault.Text());
  // Files that would cut a working member off are not loaded, even where a start with them is allowed.
  if (!material->own_refusal.empty() && current->own_refusal.empty()) {
    return ReportTrouble(port, Fault{port->files->roots, material->own_refusal}.Text());
  }
  Publish(port, std::move(material));
  port->reloads.Add();
  port->logged_error.clear();
}

// Once for each kind of trouble, not twice a second.
void Authenticator::ReportTrouble(Port* port, const std::string& reason) {
  if (reason == port->logged_error) return;
  port->logged_error = reason;
  port->reload_failures.Add();
  port->is_rejected.Set(1);
  log_.Error("tls_material_rejected",
             {{"port", port->name},
              {"reason", reason},
              {"hint", "the previously loaded files stay in use; fix the files on disk"}});
}

int32_t Authenticator::Authenticate(const kw_evidence* evidence, kw_principal* out,
                                    kw_completion* completion) {
  if (evidence->kind != KW_EVIDENCE_X509) return KW_INVALID_ARGUMENT;
  out->len = 0;
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    if (!is_running_) return KW_UNAVAILABLE;
    if (questions_.size() >= kQuestionsMax) return KW_RESOURCE_EXHAUSTED;
    questions_.push_back({evidence, out, completion});
  }
  changed_.notify_one();
  return KW_PENDING;
}

void Authenticator::Answer(const Question& question) {
  const bool is_peer = View(question.evidence->role) == "peer";
  Port* const port = is_peer ? &peer_ : &client_;
  const Verdict& verdict = VerdictOf(port, *question.evidence, is_peer);
  if (verdict.is_accepted) {
    question.out->len = static_cast<uint32_t>(verdict.principal.size());
    std::memcpy(question.out->name, verdict.principal.data(), verdict.principal.size());
    return Complete(question.completion, KW_OK);
  }
  // The host first asks only for a verification if other authenticators can name the user.
  const bool has_successors = question.evidence->remaining != 0;
  if (!has_successors || verdict.refusal != tls::Refusal::kNoIdentity) {
    port->refusals[static_cast<size_t>(verdict.refusal)].Add();
  }
  Refuse(question.completion, KW_UNAUTHENTICATED, std::string_view(verdict.text));
}

const Verdict& Authenticator::VerdictOf(Port* port, const kw_evidence& evidence, bool is_peer) {
  std::shared_ptr<const Material> material;
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    material = port->current;
  }
  const uint64_t generation = material == nullptr ? 0 : material->generation;
  if (port->verdict_generation != generation || port->verdicts.size() >= kVerdictsMax) {
    port->verdicts.clear();
    port->verdict_generation = generation;
  }
  Verdict& verdict = port->verdicts[DigestOf(evidence)];
  if (verdict.is_accepted) return verdict;
  if (evidence.primary.len + evidence.secondary.len > kEvidenceBytesMax) {
    verdict = Verdict();
    verdict.text = "other: the certificates are larger than 256 KiB";
    return verdict;
  }
  verdict = Judge(material == nullptr ? nullptr : material->store.get(), View(evidence.primary),
                  View(evidence.secondary), is_peer ? options_.peer_policy : options_.client_policy);
  // A CA file may hold CAs that are no longer in use, so one counts only after it has admitted a certificate.
  if (verdict.ca != nullptr && port->used_cas.insert(verdict.ca.get()).second) {
    port->expiries.AddCa(verdict.ca.get(), port->files->roots, material->leaf.get());
    Warn(port, *material);
  }
  return verdict;
}

int32_t Authenticator::Tls(std::string_view role, kw_tls** out, kw_error* error) {
  const bool is_client_port = role == "client-server";
  if (!is_client_port && role != "peer-server" && role != "peer-client") {
    return Fail(error, KW_INVALID_ARGUMENT, "role \"", role,
                "\": expected client-server, peer-server or peer-client");
  }
  auto handed_out = std::make_unique<HandedOut>();
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    handed_out->material = (is_client_port ? client_ : peer_).current;
  }
  *out = nullptr;
  if (handed_out->material == nullptr) return KW_OK;
  const Material& material = *handed_out->material;
  handed_out->min_version_text = options_.min_version;
  handed_out->ciphers_text = options_.ciphers;
  handed_out->size = sizeof(kw_tls);
  const bool verifies = role != "peer-server" || options_.verifies_dialing_members;
  const bool is_required = is_client_port ? options_.requires_client_certificate : verifies;
  const bool has_dial_chain = role == "peer-client" && !material.pem.dial_chain.empty();
  handed_out->flags = is_required ? KW_TLS_REQUIRE_PEER_CERTIFICATE : 0;
  handed_out->generation = material.generation;
  handed_out->chain = Slice(has_dial_chain ? material.pem.dial_chain : material.pem.chain);
  handed_out->key = Slice(has_dial_chain ? material.pem.dial_key : material.pem.key);
  if (verifies) {
    handed_out->roots = Slice(material.pem.roots);
    handed_out->crl = Slice(material.lists_pem);
  }
  handed_out->min_version = Slice(handed_out->min_version_text);
  handed_out->ciphers = Slice(handed_out->ciphers_text);
  handed_out->kw_tls::release = [](kw_tls* tls) { delete static_cast<HandedOut*>(tls); };
  *out = handed_out.release();
  return KW_OK;
}

}  // namespace keyway::auth_mtls
