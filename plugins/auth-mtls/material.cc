// SPDX-License-Identifier: Apache-2.0
//
// Reading PEM files, and refusing sets that are half written or do not fit together.
#include "material.h"

#include <sys/stat.h>

#include <algorithm>
#include <ctime>
#include <utility>

#include "keyway/text_file.hpp"
#include "tls_socket/system_roots.h"

namespace keyway::auth_mtls {
namespace {

constexpr char kIncomplete[] = "the file is damaged or incomplete";
constexpr char kNoCertificate[] = "the file contains no PEM certificate";

size_t CountOf(const std::string& text, const char* word) {
  size_t count = 0;
  for (size_t at = text.find(word); at != std::string::npos; at = text.find(word, at + 1)) ++count;
  return count;
}

// Each block of a bundle must be readable, or a file that is being written loses roots unnoticed.
bool IsWhole(const std::string& pem, size_t readable, const char* block) {
  const size_t begun = CountOf(pem, (std::string("-----BEGIN ") + block).c_str());
  return begun == readable && CountOf(pem, "-----BEGIN ") == CountOf(pem, "-----END ");
}

// Whether an authority of this bundle has signed the list. An equal name is not enough: authorities that follow
// each other often share one.
bool ComesFrom(X509_CRL* list, const Material& material, const std::string& own_chain) {
  const auto has_signed = [&](X509* issuer) {
    return X509_NAME_cmp(X509_get_subject_name(issuer), X509_CRL_get_issuer(list)) == 0 &&
           X509_CRL_verify(list, X509_get0_pubkey(issuer)) == 1;
  };
  for (const auto& [digest, root] : material.roots) {
    if (has_signed(root.get())) return true;
  }
  // The list may come from an intermediate CA of a trusted root. This node's own chain is the place to find one.
  bool is_signed = false, is_trusted = false;
  tls::ForEachCertificate(Slice(own_chain), [&](tls::X509Ptr link) {
    is_signed = is_signed || has_signed(link.get());
    for (const auto& [digest, root] : material.roots) {
      is_trusted = is_trusted || (is_signed && tls::HasSigned(root.get(), link.get()));
    }
    return true;
  });
  return is_trusted;
}

Fault StrayList(const Files& files, const std::string& issuer) {
  return {files.lists, std::string("no CA in ") + files.roots.option + " has signed the CRL of " + issuer +
                           ". Use a CRL of the CA that signs the certificates, or remove the option"};
}

// A certificate whose authority has no list here counts as not revoked, so lists of other authorities only
// would let everybody in, unnoticed.
bool ReadLists(const Files& files, const PemSet& pem, Material* out, Fault* fault) {
  out->lists_pem = tls::ConvertListsToPem(pem.lists);
  const tls::BioPtr bio = tls::Memory(Slice(out->lists_pem));
  size_t list_count = 0;
  while (X509_CRL* const next = PEM_read_bio_X509_CRL(bio.get(), nullptr, nullptr, nullptr)) {
    const tls::CrlPtr list(next);
    ++list_count;
    if (!ComesFrom(next, *out, pem.chain)) {
      char issuer[128];
      out->stray_lists.emplace_back(X509_NAME_oneline(X509_CRL_get_issuer(next), issuer, sizeof issuer));
    }
    const int64_t due_s = tls::SecondsOf(X509_CRL_get0_nextUpdate(next));
    if (due_s != 0 && (out->lists_due_s == 0 || due_s < out->lists_due_s)) out->lists_due_s = due_s;
  }
  ERR_clear_error();
  if (list_count == 0) {
    *fault = {files.lists, "the file contains no complete CRL in PEM or DER format"};
  } else if (!IsWhole(out->lists_pem, list_count, "X509 CRL-----")) {
    *fault = {files.lists, kIncomplete};
  } else if (out->stray_lists.size() == list_count) {
    *fault = StrayList(files, out->stray_lists[0]);
  } else {
    return true;
  }
  return false;
}

// Why the other members would not accept the node's own certificate, if they had the same roots and lists; empty: they
// would. Taken over everywhere, such a set would part all members. One that is revoked is right: the others see to it.
std::string WhyOthersRefuse(const tls::Verification& verified, X509* leaf) {
  if (verified.is_valid() || verified.error == X509_V_ERR_CERT_REVOKED) return "";
  return "members that trust the same CAs would refuse this node's own " + tls::Describe(leaf) + ": " +
         verified.Explain(leaf);
}

// Returns whether the system's OpenSSL policy rejects the key of `leaf`, so that no listener could use it.
bool IsKeyTooSmall(X509* leaf) {
  const tls::ContextPtr context(SSL_CTX_new(TLS_method()));
  const bool is_too_small = context != nullptr && SSL_CTX_use_certificate(context.get(), leaf) != 1 &&
                            ERR_GET_REASON(ERR_peek_last_error()) == SSL_R_EE_KEY_TOO_SMALL;
  ERR_clear_error();
  return is_too_small;
}

// Returns the leaf of a complete chain whose private key matches. Otherwise returns NULL and sets `fault`.
tls::X509Ptr ReadKeyPair(const File& chain_file, const std::string& chain, const File& key_file,
                         const std::string& key_pem, Fault* fault) {
  const auto fail = [&](const File& file, const std::string& why) {
    *fault = {file, why};
    return nullptr;
  };
  tls::X509Ptr leaf;
  const int chain_length = tls::ForEachCertificate(Slice(chain), [&](tls::X509Ptr next) {
    if (leaf == nullptr) leaf = std::move(next);
    return true;
  });
  if (leaf == nullptr) return fail(chain_file, kNoCertificate);
  if (!IsWhole(chain, static_cast<size_t>(chain_length), "CERTIFICATE-----"))
    return fail(chain_file, kIncomplete);
  if (IsKeyTooSmall(leaf.get())) {
    return fail(chain_file,
                "the key is too small for the system's OpenSSL policy. Issue a certificate with a larger key, or lower "
                "SECLEVEL in the file that OPENSSL_CONF names");
  }
  const tls::BioPtr key_bio = tls::Memory(Slice(key_pem));
  const tls::KeyPtr key(PEM_read_bio_PrivateKey(key_bio.get(), nullptr, &tls::NoPassword, nullptr));
  if (key == nullptr) {
    if (key_pem.find("ENCRYPTED") != std::string::npos) {
      return fail(key_file,
                  "the key is protected by a password; store it without one (openssl pkey -in ...)");
    }
    return fail(key_file, "the file contains no readable PEM private key");
  }
  if (X509_check_private_key(leaf.get(), key.get()) != 1) {
    return fail(key_file, "is not the key of the certificate in " + chain_file.path);
  }
  return leaf;
}

// Fills the CA certificates, the CRLs and the store of `out`.
bool ReadTrust(const Files& files, const PemSet& pem, Material* out, Fault* fault) {
  const int root_count = tls::ForEachCertificate(Slice(pem.roots), [&](tls::X509Ptr root) {
    std::string digest(EVP_MAX_MD_SIZE, '\0');
    X509_digest(root.get(), EVP_sha256(), reinterpret_cast<unsigned char*>(digest.data()), nullptr);
    out->roots.emplace(std::move(digest), std::move(root));
    return true;
  });
  if (root_count == 0 || !IsWhole(pem.roots, static_cast<size_t>(root_count), "CERTIFICATE-----")) {
    *fault = {files.roots, root_count == 0 ? kNoCertificate : kIncomplete};
    return false;
  }
  if (files.lists.is_set() && !ReadLists(files, pem, out, fault)) return false;
  out->store.reset(X509_STORE_new());
  *fault = {files.roots, ""};
  return tls::FillStore(out->store.get(), Slice(pem.roots), Slice(out->lists_pem), &fault->why);
}

std::string FirstCertificateOf(const std::string& pem) {
  constexpr std::string_view kEnd = "-----END CERTIFICATE-----";
  const size_t begin = pem.find("-----BEGIN CERTIFICATE-----");
  const size_t end = pem.find(kEnd, begin);
  return end == std::string::npos ? "" : pem.substr(begin, end + kEnd.size() - begin) + "\n";
}

// Returns the chain that lasts longest without a gap, or `fallback` if none is valid now. A renewed CA does not count if it
// begins only after the old one has expired.
std::vector<tls::X509Ptr> FindLastingChain(X509_STORE* store, std::span<const tls::X509Ptr> presented,
                                           std::vector<tls::X509Ptr> fallback) {
  int64_t time_s = std::time(nullptr);
  while (true) {
    tls::Verification next =
        tls::VerifyChain(store, presented.front().get(), presented, {.time_s = time_s}, tls::ChainChoice::kLastToExpire);
    if (!next.is_valid()) return fallback;
    fallback = std::move(next.chain);
    time_s = INT64_MAX;
    for (const tls::X509Ptr& one : fallback) time_s = std::min(time_s, tls::SecondsOf(X509_get0_notAfter(one.get())) + 1);
  }
}

// Judges one of the node's own chains against the port's CAs, and records when it expires.
void AddOwnChain(const Files& files, const File& file, const std::string& pem, Material* out) {
  const std::vector<tls::X509Ptr> presented = tls::ReadCertificates(Slice(pem));
  X509* const leaf = presented.front().get();
  tls::Verification verified;
  if (out->store != nullptr) {  // The dates are ignored here, because they only cause warnings.
    verified = tls::VerifyChain(out->store.get(), leaf, presented, {.security_level = tls::ReadSystemSecurityLevel()},
                                tls::ChainChoice::kLastToExpire);
    if (files.is_of_members && out->own_refusal.empty()) out->own_refusal = WhyOthersRefuse(verified, leaf);
  }
  if (verified.is_valid()) {
    out->expiries.AddChain(FindLastingChain(out->store.get(), presented, std::move(verified.chain)), file, files.roots);
  }
  // A client may trust only the root, or another CA than this port does. It then depends on the presented intermediates.
  if (!verified.is_valid() || !files.is_of_members) out->expiries.AddPresentedChain(presented, file);
}

// No client can connect after the last CA has expired. The others count once a client has used them.
void AddClientCaExpiry(const Files& files, Material* out) {
  const auto last = std::ranges::max_element(
      out->roots, {}, [](const auto& root) { return tls::SecondsOf(X509_get0_notAfter(root.second.get())); });
  out->expiries.AddCa(last->second.get(), files.roots, out->leaf.get());
}

bool FillMaterial(const Files& files, const PemSet& pem, Material* out, Fault* fault) {
  out->leaf = ReadKeyPair(files.chain, pem.chain, files.key, pem.key, fault);
  if (out->leaf == nullptr) return false;
  out->description = tls::Describe(out->leaf.get());
  const bool has_dial_chain = files.dial_chain.is_set();
  if (has_dial_chain && ReadKeyPair(files.dial_chain, pem.dial_chain, files.dial_key, pem.dial_key, fault) == nullptr) {
    return false;
  }
  if (files.has_roots() && !ReadTrust(files, pem, out, fault)) return false;
  AddOwnChain(files, files.chain, pem.chain, out);
  if (has_dial_chain) AddOwnChain(files, files.dial_chain, pem.dial_chain, out);
  if (!files.is_of_members && files.roots.is_set()) AddClientCaExpiry(files, out);
  *fault = {files.roots, out->own_refusal};
  return out->own_refusal.empty() || !files.must_trust_itself;
}

}  // namespace

std::vector<Fault> ReadPemSet(const Files& files, PemSet* out) {
  const std::pair<const File*, std::string*> all[] = {
      {&files.chain, &out->chain},           {&files.key, &out->key},
      {&files.roots, &out->roots},           {&files.lists, &out->lists},
      {&files.dial_chain, &out->dial_chain}, {&files.dial_key, &out->dial_key}};
  std::vector<Fault> faults;
  for (const auto& [file, text] : all) {
    if (!file->is_set()) continue;
    std::string why = ReadPemFile(file->path, kPemBytesMax, text);
    if (!why.empty()) faults.push_back({*file, std::move(why)});
  }
  if (files.uses_system_roots) {
    // A system without CA certificates trusts only this node's own certificate. A single member needs no more.
    const std::string& roots = tls::SystemRoots();
    out->roots = roots.empty() ? FirstCertificateOf(out->chain) : roots;
  }
  return faults;
}

std::shared_ptr<Material> MakeMaterial(const Files& files, PemSet pem, Fault* fault) {
  auto material = std::make_shared<Material>();
  ERR_clear_error();
  const bool is_usable = FillMaterial(files, pem, material.get(), fault);
  ERR_clear_error();
  if (!is_usable) return nullptr;
  material->pem = std::move(pem);
  return material;
}

std::string SharedRootOf(const Material& one, const Material& other) {
  for (const auto& [digest, root] : one.roots) {
    if (other.roots.contains(digest)) return tls::Describe(root.get());
  }
  return "";
}

std::vector<std::string> WarningsOf(const Files& files, const Material& material, const Expiries& expiries,
                                    int64_t now_s) {
  std::vector<std::string> warnings;
  if (const Expiry* const due = expiries.FindDue(now_s)) warnings.push_back(WarnOfExpiry(*due, now_s));
  if (!material.own_refusal.empty()) warnings.push_back(Fault{files.roots, material.own_refusal}.Text());
  if (material.lists_due_s != 0 && material.lists_due_s <= now_s) {
    warnings.push_back(
        files.lists.Text() +
        ": a revocation list is past its next update; it is still enforced, but issue a new one");
  }
  for (const std::string& issuer : material.stray_lists) {
    warnings.push_back(StrayList(files, issuer).Text());
  }
  for (const File* key : {&files.key, &files.dial_key}) {
    struct stat status = {};
    if (stat(key->path.c_str(), &status) != 0 || (status.st_mode & (S_IROTH | S_IWOTH)) == 0) continue;
    warnings.push_back(key->Text() +
                       ": the key can be read or written by everybody on this machine; run chmod o-rw");
  }
  return warnings;
}

}  // namespace keyway::auth_mtls
