// SPDX-License-Identifier: Apache-2.0
//
// Material in PEM to gRPC's credentials. gRPC proves that the other end has the key of the certificate
// that it shows; whether that certificate is good is decided by CheckChain, on the client inside of the
// handshake, on the server before a call is answered.
#include "tls.h"

#include <grpc/support/string_util.h>

#include <ctime>
#include <utility>

#include "keyway/tls_role.hpp"

namespace keyway::transport_grpc {
namespace {

using tls::BioPtr;
using tls::LastError;
using tls::Memory;
using tls::X509Ptr;

// Whether the key is that of the chain's first certificate.
bool KeyFits(const std::string& chain, const std::string& key) {
  BioPtr bio = Memory(Slice(chain));
  const X509Ptr leaf(PEM_read_bio_X509(bio.get(), nullptr, nullptr, nullptr));
  bio = Memory(Slice(key));
  const tls::KeyPtr private_key(PEM_read_bio_PrivateKey(bio.get(), nullptr, &tls::NoPassword, nullptr));
  return leaf != nullptr && private_key != nullptr &&
         X509_check_private_key(leaf.get(), private_key.get()) == 1;
}

std::string Der(X509* certificate) {
  unsigned char* der = nullptr;
  const int size = i2d_X509(certificate, &der);
  if (size <= 0) return "";
  std::string out(reinterpret_cast<char*>(der), static_cast<size_t>(size));
  OPENSSL_free(der);
  return out;
}

// What gRPC's verifier of one connection needs. Freed by gRPC.
struct Verifier {
  grpc_tls_certificate_verifier_external table = {};
  std::shared_ptr<const Material> material;
  std::string host;
  bool allows_uri_names = false;
  std::shared_ptr<CertificatePin> pin;

  static int Verify(void* self, grpc_tls_custom_verification_check_request* request,
                    grpc_tls_on_custom_verification_check_done_cb, void*, grpc_status_code* status,
                    char** reason) {
    const auto* verifier = static_cast<Verifier*>(self);
    const auto text = [](const char* pem) { return std::string_view(pem == nullptr ? "" : pem); };
    PeerChain peer(text(request->peer_info.peer_cert), text(request->peer_info.peer_cert_full_chain));
    std::string refusal = CheckChain(*verifier->material, peer, true);
    if (refusal.empty() && !peer.IsFor(verifier->host) &&
        !(verifier->allows_uri_names && tls::IsIdentifiedByUri(peer.certificates.front().get()))) {
      refusal = "name_mismatch: the certificate is for " + peer.Names() + ", not for " + verifier->host;
    }
    if (refusal.empty() && !verifier->pin->Admit(&peer)) {
      refusal = "the peer presented a different certificate on its second connection";
    }
    *status = refusal.empty() ? GRPC_STATUS_OK : GRPC_STATUS_UNAUTHENTICATED;
    if (!refusal.empty()) *reason = gpr_strdup(refusal.c_str());
    return 1;  // Done.
  }
};

void SetIdentity(const Material& material, grpc_tls_credentials_options* options) {
  grpc_tls_identity_pairs* pairs = grpc_tls_identity_pairs_create();
  grpc_tls_identity_pairs_add_pair(pairs, material.key.c_str(), material.chain.c_str());
#ifdef KEYWAY_GRPC_HAS_IDENTITY_PROVIDER
  grpc_tls_certificate_provider* provider = grpc_tls_certificate_provider_in_memory_create();
  grpc_tls_certificate_provider_in_memory_set_identity_certificate(provider, pairs);
  grpc_tls_credentials_options_set_identity_certificate_provider(options, provider);
#else
  grpc_tls_certificate_provider* provider = grpc_tls_certificate_provider_static_data_create(nullptr, pairs);
  grpc_tls_credentials_options_set_certificate_provider(options, provider);
  grpc_tls_credentials_options_watch_identity_key_cert_pairs(options);
#endif
  grpc_tls_certificate_provider_release(provider);
}

}  // namespace

PeerChain::PeerChain(std::string_view leaf, std::string_view chain) {
  BioPtr bio = Memory(Slice(leaf));
  X509Ptr first(PEM_read_bio_X509(bio.get(), nullptr, nullptr, nullptr));
  if (first != nullptr) {
    certificates.push_back(std::move(first));
    bio = Memory(Slice(chain));
    while (certificates.size() < tls::kChainLengthMax) {
      X509Ptr next(PEM_read_bio_X509(bio.get(), nullptr, nullptr, nullptr));
      if (next == nullptr) break;
      if (X509_cmp(next.get(), certificates.front().get()) != 0) certificates.push_back(std::move(next));
    }
  }
  ERR_clear_error();
}

std::string PeerChain::LeafDer() const { return empty() ? "" : Der(certificates.front().get()); }

std::string PeerChain::RestDer() const {
  std::string out;
  for (size_t i = 1; i < certificates.size(); ++i) out += Der(certificates[i].get());
  return out;
}

bool PeerChain::IsFor(const std::string& host) const {
  return !empty() && tls::IsFor(certificates.front().get(), host);
}

std::string PeerChain::Names() const {
  std::string out;
  if (empty()) return "nothing";
  auto* names = static_cast<GENERAL_NAMES*>(
      X509_get_ext_d2i(certificates.front().get(), NID_subject_alt_name, nullptr, nullptr));
  for (int i = 0; names != nullptr && i < sk_GENERAL_NAME_num(names) && out.size() < 200; ++i) {
    BioPtr bio(BIO_new(BIO_s_mem()));
    GENERAL_NAME_print(bio.get(), sk_GENERAL_NAME_value(names, i));
    char* text = nullptr;
    const long size = BIO_get_mem_data(bio.get(), &text);
    out += (out.empty() ? "" : ", ") + std::string(text, static_cast<size_t>(size));
  }
  GENERAL_NAMES_free(names);
  return out.empty() ? "no name" : out;
}

std::string CheckChain(const Material& material, const PeerChain& peer, bool is_server, bool is_open) {
  if (peer.empty()) {
    return material.must_show_certificate || is_server
               ? "no_certificate: the other side presented no certificate"
               : "";
  }
  if (material.store == nullptr) {
    return is_server ? "unknown_ca: no CA certificates are configured" : "";
  }
  static const int kSecurityLevel = tls::ReadSystemSecurityLevel();
  tls::ChainRules rules = {.usages = static_cast<uint32_t>(is_server ? XKU_SSL_SERVER : XKU_SSL_CLIENT),
                           .security_level = kSecurityLevel};
  if (!is_open) rules.time_s = std::time(nullptr);
  const tls::Verification verified =
      tls::VerifyChain(material.store.get(), peer.certificates.front().get(), peer.certificates, rules);
  if (verified.is_valid()) return "";
  return std::string(tls::Name(tls::RefusalOfVerify(verified.error))) + ": " + verified.Explain();
}

bool CertificatePin::Admit(PeerChain* shown) {
  const std::lock_guard lock(mutex_);
  if (!approved_der_.empty()) return shown->LeafDer() == approved_der_;
  candidate_ = std::move(*shown);
  return false;
}

PeerChain CertificatePin::TakeCandidate() {
  const std::lock_guard lock(mutex_);
  return std::exchange(candidate_, {});
}

void CertificatePin::Approve(const PeerChain& chain) {
  const std::lock_guard lock(mutex_);
  approved_der_ = chain.LeafDer();
  candidate_ = {};
}

std::shared_ptr<const Material> TlsRole::current() {
  std::lock_guard lock(mutex_);
  return current_;
}

std::shared_ptr<const Material> TlsRole::Refresh(std::string* error) {
  if (maybe_identity_ == nullptr) {
    *error = "https:// needs an [auth] plugin that has TLS material; none is granted to this transport";
    return nullptr;
  }
  kw_tls* given = nullptr;
  kw_error failure = NoError();
  const int32_t code = maybe_identity_->tls(host_, role_, &given, &failure);
  std::lock_guard lock(mutex_);
  if (code != KW_OK) {
    *error = std::string("no TLS material for ") + role_ + ": " + failure.text;
    return current_;
  }
  if (given == nullptr) {
    *error = std::string("https:// needs TLS material for ") + role_ + "; the [auth] plugin has none";
    return current_;
  }
  if (current_ == nullptr || current_->generation != given->generation) {
    if (refused_reason_.empty() || refused_generation_ != given->generation) {
      refused_reason_.clear();
      std::shared_ptr<Material> next = Build(*given, &refused_reason_);
      refused_generation_ = given->generation;
      if (next != nullptr) current_ = std::move(next);
    }
    *error = refused_reason_;
  }
  given->release(given);
  return current_;
}

std::shared_ptr<Material> TlsRole::Build(const kw_tls& given, std::string* error) const {
  const bool is_server = std::string_view(role_) == "peer-server";
  auto material = std::make_shared<Material>();
  const auto fail = [&](const std::string& why) {
    *error = tls::BadMaterial(*maybe_identity_, host_, role_, why);
    return nullptr;
  };
  material->generation = given.generation;
  material->must_show_certificate = (given.flags & KW_TLS_REQUIRE_PEER_CERTIFICATE) != 0;
  material->chain = View(given.chain);
  material->key = View(given.key);
  material->roots = View(given.roots);
  if (View(given.min_version) == "1.3") {
    return fail(
        "min_version 1.3 cannot be enforced by transport-grpc; use 1.2 (members still agree on 1.3) or "
        "transport-tcp");
  }
  if (given.ciphers.len > 0) {
    return fail(
        "a list of ciphers or a max_version cannot be enforced by transport-grpc; remove them or use "
        "transport-tcp");
  }
  if (!material->chain.empty() ? !KeyFits(material->chain, material->key) : is_server) {
    return fail(material->chain.empty() ? "no certificate chain"
                                        : "the private key does not match the certificate: " + LastError());
  }
  const bool must_verify = !is_server || material->must_show_certificate;
  if (must_verify && given.roots.len == 0) return fail("no CA certificates to verify the other side with");
  if (given.roots.len > 0) {
    material->store.reset(X509_STORE_new());
    std::string why;
    if (!tls::FillStore(material->store.get(), given.roots, given.crl, &why)) return fail(why);
  }
  return material;
}

grpc_ssl_certificate_config_reload_status TlsRole::Fetch(void* raw,
                                                         grpc_ssl_server_certificate_config** config) {
  auto* served = static_cast<Served*>(raw);
  TlsRole* self = served->role;
  std::string ignored;
  const std::shared_ptr<const Material> material = self->Refresh(&ignored);
  if (material == nullptr) return GRPC_SSL_CERTIFICATE_CONFIG_RELOAD_FAIL;
  std::lock_guard lock(self->mutex_);
  if (served->is_any && served->generation == material->generation) {
    return GRPC_SSL_CERTIFICATE_CONFIG_RELOAD_UNCHANGED;
  }
  const grpc_ssl_pem_key_cert_pair pair = {material->key.c_str(), material->chain.c_str()};
  // gRPC insists on roots. It only names them to clients, to help them choose a certificate.
  const bool names_roots = !material->roots.empty() && material->roots.size() <= tls::kNamedRootsBytesMax;
  const std::string& named = names_roots ? material->roots : material->chain;
  *config = grpc_ssl_server_certificate_config_create(named.c_str(), &pair, 1);
  served->is_any = true;
  served->generation = material->generation;
  return GRPC_SSL_CERTIFICATE_CONFIG_RELOAD_NEW;
}

grpc_server_credentials* TlsRole::NewServerCredentials() {
  std::lock_guard lock(mutex_);
  served_.push_back({this, false, 0});
  // Always asked for and never verified by gRPC: see the top. Required or not is CheckChain's, too.
  return grpc_ssl_server_credentials_create_with_options(
      grpc_ssl_server_credentials_create_options_using_config_fetcher(
          GRPC_SSL_REQUEST_CLIENT_CERTIFICATE_BUT_DONT_VERIFY, &TlsRole::Fetch, &served_.back()));
}

grpc_channel_credentials* TlsRole::NewChannelCredentials(const std::string& host, tls::PeerNameCheck check,
                                                         std::shared_ptr<CertificatePin> pin, std::string* error) {
  std::shared_ptr<const Material> material = Refresh(error);
  if (material == nullptr) return nullptr;
  grpc_tls_credentials_options* options = grpc_tls_credentials_options_create();
  if (!material->chain.empty()) SetIdentity(*material, options);
  auto* verifier = new Verifier;
  verifier->material = std::move(material);
  verifier->host = host;
  verifier->pin = std::move(pin);
  verifier->allows_uri_names = check == tls::PeerNameCheck::kOff;
  verifier->table.user_data = verifier;
  verifier->table.verify = &Verifier::Verify;
  verifier->table.cancel = [](void*, grpc_tls_custom_verification_check_request*) {};
  verifier->table.destruct = [](void* self) { delete static_cast<Verifier*>(self); };
  grpc_tls_certificate_verifier* handle = grpc_tls_certificate_verifier_external_create(&verifier->table);
  grpc_tls_credentials_options_set_certificate_verifier(options, handle);
  grpc_tls_certificate_verifier_release(handle);
  grpc_tls_credentials_options_set_verify_server_cert(options, 0);
  grpc_tls_credentials_options_set_check_call_host(options, 0);
  return grpc_tls_credentials_create(options);
}

}  // namespace keyway::transport_grpc
