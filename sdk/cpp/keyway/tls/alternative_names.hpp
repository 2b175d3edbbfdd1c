// SPDX-License-Identifier: Apache-2.0
//
// The syntax of alternative names, and the name constraints that a CA puts on them (RFC 5280, 4.2.1.6 and 4.2.1.10).
// OpenSSL and Go interpret the RFC differently, and these functions give Go's results.
#pragma once

#include <algorithm>
#include <cctype>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "keyway/tls/x509.hpp"

namespace keyway::tls::detail {

struct GeneralName {
  int type = GEN_DNS;  // GEN_DNS, GEN_EMAIL, GEN_URI or GEN_IPADD.
  std::string value;   // In a constraint, an IP address is followed by its mask.
};

// Returns nothing for the other types of names, which Go ignores.
inline std::optional<GeneralName> ReadGeneralName(const GENERAL_NAME* name) {
  int type = 0;
  const void* const value = GENERAL_NAME_get0_value(name, &type);
  if (type != GEN_DNS && type != GEN_EMAIL && type != GEN_URI && type != GEN_IPADD) return std::nullopt;
  return GeneralName{type, std::string(BytesOf(static_cast<const ASN1_STRING*>(value)))};
}

inline bool IsAscii(std::string_view text) {
  return std::ranges::all_of(text, [](unsigned char c) { return c < 0x80; });
}

// Returns whether the text is empty, or consists of labels of visible characters, without a final dot.
inline bool IsDomain(std::string_view text) {
  return !text.starts_with('.') && !text.ends_with('.') && text.find("..") == std::string_view::npos &&
         std::ranges::all_of(text, [](unsigned char c) { return c > ' ' && c < 0x7f; });
}

inline bool IsMappedIpv4(std::string_view address) {
  return address.size() == 16 && address.starts_with(std::string(10, '\0') + "\xff\xff");
}

inline bool HasValidEscapes(std::string_view text) {
  const auto is_hex = [&](size_t at) {
    return at < text.size() && std::isxdigit(static_cast<unsigned char>(text[at])) != 0;
  };
  for (size_t at = text.find('%'); at != std::string_view::npos; at = text.find('%', at + 1)) {
    if (!is_hex(at + 1) || !is_hex(at + 2)) return false;
  }
  return true;
}

// Returns the host of a URI without its port, which is empty for "urn:a:b". Returns nothing if the URI is malformed.
inline std::optional<std::string_view> FindUriHost(std::string_view uri) {
  constexpr size_t kNone = std::string_view::npos;
  if (std::ranges::any_of(uri, [](unsigned char c) { return c < ' ' || c == 0x7f; })) return std::nullopt;
  uri = uri.substr(0, uri.find_first_of("?#"));
  if (const size_t colon = uri.find_first_of(":/"); colon != kNone && uri[colon] == ':') {
    const auto is_scheme = [](unsigned char c) {
      return std::isalnum(c) != 0 || c == '+' || c == '-' || c == '.';
    };
    if (std::isalpha(static_cast<unsigned char>(uri[0])) == 0 ||
        !std::ranges::all_of(uri.substr(0, colon), is_scheme))
      return std::nullopt;
    uri.remove_prefix(colon + 1);
    if (!uri.starts_with('/')) return "";
  }
  if (!HasValidEscapes(uri)) return std::nullopt;
  if (!uri.starts_with("//")) return "";
  std::string_view host = uri.substr(2, uri.find('/', 2) - 2);
  host.remove_prefix(host.rfind('@') + 1);
  if (!IsDomain(host) || host.find_first_of("%\\^`{|}") != kNone) return std::nullopt;
  const size_t colon = host.rfind(':');
  if (colon == kNone || host.ends_with(']')) return host;
  if (host.find_first_not_of("0123456789", colon + 1) != kNone) return std::nullopt;
  return host.substr(0, colon);
}

// Returns the domain of an address, or nothing if the address is malformed.
inline std::optional<std::string_view> FindMailDomain(std::string_view address) {
  const size_t at = address.rfind('@');
  if (at == std::string_view::npos) return std::nullopt;
  const std::string_view user = address.substr(0, at), domain = address.substr(at + 1);
  const bool is_quoted = user.size() >= 2 && user.starts_with('"') && user.ends_with('"');
  const bool is_plain =
      !user.empty() && IsDomain(user) && user.find_first_of("\"(),:;<>@[]") == std::string_view::npos;
  return (is_quoted || is_plain) && IsDomain(domain) ? std::optional(domain) : std::nullopt;
}

inline bool IsValidAlternativeName(const GeneralName& name) {
  if (name.type == GEN_IPADD)
    return name.value.size() == 4 || (name.value.size() == 16 && !IsMappedIpv4(name.value));
  return IsAscii(name.value) && (name.type != GEN_URI || FindUriHost(name.value).has_value());
}

inline bool IsValidConstraint(const GeneralName& constraint) {
  const std::string_view value = constraint.value;
  if (constraint.type == GEN_IPADD) {
    if ((value.size() != 8 && value.size() != 32) || IsMappedIpv4(value.substr(0, value.size() / 2)))
      return false;
    std::vector<bool> mask;
    for (size_t bit = value.size() * 4; bit < value.size() * 8; ++bit) {
      mask.push_back((static_cast<unsigned char>(value[bit / 8]) & (0x80 >> (bit % 8))) != 0);
    }
    return std::is_sorted(mask.rbegin(), mask.rend());
  }
  if (constraint.type == GEN_EMAIL && value.find('@') != std::string_view::npos) {
    return IsAscii(value) && FindMailDomain(value).has_value();
  }
  if (constraint.type == GEN_URI && IsIpAddress(constraint.value)) return false;
  return value != "." && IsDomain(value.substr(value.starts_with('.') ? 1 : 0));
}

// Returns the domain that constraints apply to, which is empty for an IP address. Returns nothing if the name cannot be
// compared with constraints. No CA with name constraints may then have issued it.
inline std::optional<std::string_view> FindConstrainedDomain(const GeneralName& name) {
  if (name.type == GEN_IPADD) return "";
  if (name.type == GEN_EMAIL) return FindMailDomain(name.value);
  const std::string_view host = name.type == GEN_URI ? FindUriHost(name.value).value_or("") : name.value;
  if (name.type == GEN_URI && (host.empty() || host.starts_with('[') || !IpBytesOf(host).empty()))
    return std::nullopt;
  return IsDomain(host) ? std::optional(host) : std::nullopt;
}

// "example.com" covers that domain and its subdomains, ".example.com" only the subdomains, and "" everything.
inline bool CoversDomain(std::string_view constraint, std::string_view domain) {
  if (constraint.size() > domain.size()) return false;
  const size_t start = domain.size() - constraint.size();
  return EqualsIgnoringCase(constraint, domain.substr(start)) &&
         (constraint.empty() || constraint[0] == '.' || start == 0 || domain[start - 1] == '.');
}

// Returns whether a wildcard such as "*.example.com" would match the domain "a.example.com".
inline bool WildcardReaches(std::string_view wildcard, std::string_view domain) {
  const size_t dot = wildcard.find('.'), domain_dot = domain.find('.');
  return wildcard.starts_with('*') && dot != std::string_view::npos && domain_dot != std::string_view::npos &&
         EqualsIgnoringCase(wildcard.substr(dot), domain.substr(domain_dot));
}

// `constraint` and `name` have the same type, and `domain` is FindConstrainedDomain(name).
inline bool CoversName(const GeneralName& constraint, const GeneralName& name, std::string_view domain) {
  const std::string_view value = constraint.value;
  if (name.type == GEN_IPADD) {
    const size_t size = name.value.size();
    bool is_inside = value.size() == 2 * size;
    for (size_t i = 0; is_inside && i < size; ++i)
      is_inside = ((value[i] ^ name.value[i]) & value[size + i]) == 0;
    return is_inside;
  }
  const size_t at = value.rfind('@');
  if (name.type != GEN_EMAIL || at == std::string_view::npos) return CoversDomain(value, domain);
  return name.value.starts_with(value.substr(0, at + 1)) && EqualsIgnoringCase(name.value, value);
}

struct NameConstraints {
  std::vector<GeneralName> permitted, excluded;

  // Returns X509_V_OK, or the X509_V_ERR_ code that explains why the CA may not certify `name`.
  int Check(const GeneralName& name) const {
    const std::optional<std::string_view> domain = FindConstrainedDomain(name);
    if (!domain) return X509_V_ERR_UNSUPPORTED_NAME_SYNTAX;
    const auto applies = [&](const GeneralName& constraint) { return constraint.type == name.type; };
    const auto covers = [&](const GeneralName& constraint) {
      return applies(constraint) && CoversName(constraint, name, *domain);
    };
    const auto overlaps = [&](const GeneralName& constraint) {
      return covers(constraint) || (applies(constraint) && WildcardReaches(*domain, constraint.value));
    };
    if (std::ranges::any_of(permitted, applies) && std::ranges::none_of(permitted, covers)) {
      return X509_V_ERR_PERMITTED_VIOLATION;
    }
    return std::ranges::any_of(excluded, overlaps) ? X509_V_ERR_EXCLUDED_VIOLATION : X509_V_OK;
  }
};

}  // namespace keyway::tls::detail
