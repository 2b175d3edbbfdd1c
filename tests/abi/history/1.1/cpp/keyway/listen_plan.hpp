// SPDX-License-Identifier: Apache-2.0
//
// Turns a list of listen URLs into the socket addresses to bind.
#pragma once

#include <algorithm>
#include <functional>
#include <string>
#include <vector>

#include "keyway/url.hpp"

namespace keyway {

struct ListenAddress {
  Url url;  // The URL that the address comes from.
  Address address;
  // The listener accepts on every address of both IP families. `address` is 0.0.0.0.
  bool is_wildcard = false;
  // A failure to bind is no error: this is the IPv6 address of a name that has other addresses too.
  bool is_optional = false;
};

// Returns the addresses of the URL's host name, or none and the reason.
using ListenResolver = std::function<std::vector<Address>(const Url& url, std::string* error)>;

// Returns whether the host is empty, 0.0.0.0 or [::]. As in Go, each of these means both IP families.
inline bool IsWildcardHost(const Url& url) {
  if (url.is_unix) return false;
  if (url.host.empty()) return true;
  Address address;
  if (!NumericAddress(url, &address)) return false;
  const std::string text = address.ToString();
  return text.starts_with("0.0.0.0:") || text.starts_with("[::]:");
}

// Fills `out` with the addresses to bind. An address appears once, however many URLs of one scheme name it or cover it
// with a wildcard. Returns false and sets `error` if a name cannot be resolved.
inline bool PlanListeners(std::vector<Url> urls, const ListenResolver& resolve,
                          std::vector<ListenAddress>* out, std::string* error) {
  std::stable_partition(urls.begin(), urls.end(), IsWildcardHost);
  for (const Url& url : urls) {
    const bool is_wildcard = IsWildcardHost(url);
    Url numeric = url;
    if (is_wildcard) numeric.host = "0.0.0.0";
    std::vector<Address> addresses(1);
    if (!NumericAddress(numeric, addresses.data())) addresses = resolve(url, error);
    if (addresses.empty()) {
      *error = "cannot listen on " + url.text + ": name \"" + url.host + "\": " + *error;
      return false;
    }
    for (const Address& address : addresses) {
      const bool is_optional = address.storage.ss_family == AF_INET6 && addresses.size() > 1;
      const auto covering = std::find_if(out->begin(), out->end(), [&](const ListenAddress& planned) {
        return planned.url.is_tls == url.is_tls && planned.url.is_unix == url.is_unix &&
               planned.url.port == url.port &&
               (planned.is_wildcard || planned.address.ToString() == address.ToString());
      });
      if (covering == out->end()) {
        out->push_back({url, address, is_wildcard, is_optional});
      } else if (!is_optional) {
        covering->is_optional = false;
      }
    }
  }
  return true;
}

}  // namespace keyway
