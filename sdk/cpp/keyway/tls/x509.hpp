// SPDX-License-Identifier: Apache-2.0
//
// OpenSSL's certificate objects: ownership, PEM, and the names in a certificate.
#pragma once

#include <arpa/inet.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <cstdint>
#include <ctime>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "keyway/slice.hpp"

namespace keyway::tls {

template <auto kFree>
struct Deleter {
  template <typename T>
  void operator()(T* object) const {
    kFree(object);
  }
};
using BioPtr = std::unique_ptr<BIO, Deleter<BIO_free>>;
using X509Ptr = std::unique_ptr<X509, Deleter<X509_free>>;
using CrlPtr = std::unique_ptr<X509_CRL, Deleter<X509_CRL_free>>;
using KeyPtr = std::unique_ptr<EVP_PKEY, Deleter<EVP_PKEY_free>>;
using StorePtr = std::unique_ptr<X509_STORE, Deleter<X509_STORE_free>>;
using GeneralNamesPtr = std::unique_ptr<GENERAL_NAMES, Deleter<GENERAL_NAMES_free>>;

inline X509Ptr ShareCertificate(X509* certificate) {
  X509_up_ref(certificate);
  return X509Ptr(certificate);
}

// Returns seconds since 1970, or 0 if the time is missing or malformed.
inline int64_t SecondsOf(const ASN1_TIME* time) {
  std::tm parts = {};
  if (time == nullptr || ASN1_TIME_to_tm(time, &parts) != 1) return 0;
  return static_cast<int64_t>(timegm(&parts));
}

// Returns the subject's CN in UTF-8, or an empty string. Of several CNs the last one counts, as in Go.
inline std::string CommonNameOf(X509* certificate) {
  const X509_NAME* const subject = X509_get_subject_name(certificate);
  int last = -1;
  for (int at = -1; (at = X509_NAME_get_index_by_NID(subject, NID_commonName, at)) >= 0;) last = at;
  if (last < 0) return "";
  unsigned char* text = nullptr;
  const int bytes = ASN1_STRING_to_UTF8(&text, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, last)));
  if (bytes < 0) return "";
  std::string name(reinterpret_cast<char*>(text), static_cast<size_t>(bytes));
  OPENSSL_free(text);
  return name;
}

// "certificate CN=alice, serial 1A"
inline std::string Describe(X509* certificate) {
  if (certificate == nullptr) return "no certificate";
  const std::string name = CommonNameOf(certificate).substr(0, 127);
  std::string text = "certificate ";
  text += name.empty() ? "without a CN" : "CN=" + name;
  BIGNUM* const number = ASN1_INTEGER_to_BN(X509_get0_serialNumber(certificate), nullptr);
  char* const hex = number == nullptr ? nullptr : BN_bn2hex(number);
  if (hex != nullptr) text += std::string(", serial ") + hex;
  OPENSSL_free(hex);
  BN_free(number);
  for (char& c : text) {
    if (static_cast<unsigned char>(c) < 0x20) c = '?';
  }
  return text;
}

inline std::string LastError() {
  char text[160] = "no detail";
  const unsigned long code = ERR_peek_last_error();
  if (code != 0) {
    const char* const reason = ERR_reason_error_string(code);
    if (reason != nullptr) {
      ERR_clear_error();
      return reason;
    }
    ERR_error_string_n(code, text, sizeof text);
  }
  ERR_clear_error();
  return text;
}

// ---- PEM ----------------------------------------------------------------------------------------

inline BioPtr Memory(kw_slice bytes) {
  return BioPtr(BIO_new_mem_buf(bytes.ptr, static_cast<int>(bytes.len)));
}

// For keys: a password is never asked for on a terminal.
inline int NoPassword(char*, int, int, void*) { return -1; }

// All certificates of a bundle, each handed to `take`; the count, or -1 if `take` refused one.
template <typename Take>
int ForEachCertificate(kw_slice pem, Take take) {
  const BioPtr bio = Memory(pem);
  int count = 0;
  while (X509* const next = PEM_read_bio_X509(bio.get(), nullptr, nullptr, nullptr)) {
    if (!take(X509Ptr(next))) return -1;
    ++count;
  }
  return count;
}

inline std::vector<X509Ptr> ReadCertificates(kw_slice pem) {
  std::vector<X509Ptr> certificates;
  ERR_set_mark();
  ForEachCertificate(pem, [&](X509Ptr next) {
    certificates.push_back(std::move(next));
    return true;
  });
  ERR_pop_to_mark();
  return certificates;
}

// Returns PEM as it is, and converts one or more CRLs in DER. Returns an empty string for anything else.
inline std::string ConvertListsToPem(const std::string& bytes) {
  if (bytes.find("-----BEGIN ") != std::string::npos) return bytes;
  const BioPtr out(BIO_new(BIO_s_mem()));
  const auto* const begin = reinterpret_cast<const unsigned char*>(bytes.data());
  const unsigned char* at = begin;
  while (bytes.find_first_not_of(" \r\n", static_cast<size_t>(at - begin)) != std::string::npos) {
    const CrlPtr list(d2i_X509_CRL(nullptr, &at, begin + bytes.size() - at));
    if (list == nullptr || PEM_write_bio_X509_CRL(out.get(), list.get()) != 1) return "";
  }
  char* text = nullptr;
  const long size = BIO_get_mem_data(out.get(), &text);
  return size > 0 ? std::string(text, static_cast<size_t>(size)) : "";
}

// ---- names ----------------------------------------------------------------------------------------

// Returns the address in 16 bytes, with IPv4 mapped into IPv6. Returns an empty string if `host` is a name.
inline std::string IpBytesOf(std::string_view host) {
  if (host.starts_with('[') && host.ends_with(']')) host = host.substr(1, host.size() - 2);
  const std::string text(host.substr(0, host.find('%')));
  std::string bytes(16, '\0');
  if (inet_pton(AF_INET6, text.c_str(), bytes.data()) == 1) return bytes;
  bytes.replace(0, 12, std::string(10, '\0') + "\xff\xff");
  return inet_pton(AF_INET, text.c_str(), &bytes[12]) == 1 ? bytes : "";
}

inline bool IsIpAddress(const std::string& host) { return !IpBytesOf(host).empty(); }

inline std::string_view BytesOf(const ASN1_STRING* text) {
  return {reinterpret_cast<const char*>(ASN1_STRING_get0_data(text)),
          static_cast<size_t>(ASN1_STRING_length(text))};
}

// Calls `test` with the bytes of each SAN of `type` (GEN_DNS, GEN_URI or GEN_IPADD) until it returns true.
template <typename Test>
bool AnyAlternativeName(X509* certificate, int type, Test test) {
  if (X509_get_version(certificate) != X509_VERSION_3) return false;  // Older versions have no extensions.
  const GeneralNamesPtr names(
      static_cast<GENERAL_NAMES*>(X509_get_ext_d2i(certificate, NID_subject_alt_name, nullptr, nullptr)));
  for (int i = 0; names != nullptr && i < sk_GENERAL_NAME_num(names.get()); ++i) {
    int found = 0;
    const void* const value = GENERAL_NAME_get0_value(sk_GENERAL_NAME_value(names.get(), i), &found);
    if (found == type && test(BytesOf(static_cast<const ASN1_STRING*>(value)))) return true;
  }
  return false;
}

inline bool EqualsIgnoringCase(std::string_view one, std::string_view other) {
  const auto lower = [](char c) { return c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c; };
  return std::ranges::equal(one, other, {}, lower, lower);
}

// Returns whether every label consists of letters, digits, "_" and "-", and does not begin with "-".
inline bool IsHostName(std::string_view name) {
  char previous = '.';
  for (const char c : name) {
    const bool can_begin =
        (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_';
    if (!can_begin && ((c != '-' && c != '.') || previous == '.')) return false;
    previous = c;
  }
  return previous != '.';
}

// Compares a DNS SAN with a host, ignoring case. Between well-formed names, the host's final dot is ignored, and "*."
// matches one label. Other names must be equal.
inline bool MatchesDnsName(std::string_view pattern, std::string_view host) {
  std::string_view relative = host.substr(0, host.size() - (host.ends_with('.') ? 1 : 0));
  const bool is_wildcard = pattern.starts_with("*.");
  if (!IsHostName(relative) || !IsHostName(pattern.substr(is_wildcard ? 2 : 0))) {
    return !relative.empty() && EqualsIgnoringCase(pattern, host);
  }
  if (is_wildcard) relative.remove_prefix(std::min(relative.find('.'), relative.size()));
  return EqualsIgnoringCase(pattern.substr(is_wildcard ? 1 : 0), relative);
}

// Returns whether the certificate is for `host`, as Go decides it. An address needs an IP SAN, and a name needs a DNS SAN.
// The CN does not count.
inline bool IsFor(X509* certificate, std::string_view host) {
  const std::string ip = IpBytesOf(host);
  if (ip.empty()) {
    return AnyAlternativeName(certificate, GEN_DNS,
                              [&](std::string_view name) { return MatchesDnsName(name, host); });
  }
  return AnyAlternativeName(certificate, GEN_IPADD, [&](std::string_view bytes) {
    return ip == (bytes.size() == 4 ? std::string(10, '\0') + "\xff\xff" : "") + std::string(bytes);
  });
}

}  // namespace keyway::tls
