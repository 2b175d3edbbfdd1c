// SPDX-License-Identifier: Apache-2.0
//
// Loads libcurl on first use. Linking it would add the load time of about thirty libraries to every start of a program.
// The build needs the headers of libcurl, and the library dl.
#pragma once

#include <curl/curl.h>
#include <dlfcn.h>

#include <string>

namespace keyway {

struct Curl {
  decltype(&::curl_easy_init) easy_init;
  decltype(&::curl_easy_cleanup) easy_cleanup;
  decltype(&::curl_easy_setopt) easy_setopt;
  decltype(&::curl_easy_getinfo) easy_getinfo;
  decltype(&::curl_easy_perform) easy_perform;
  decltype(&::curl_easy_strerror) easy_strerror;
  decltype(&::curl_slist_append) slist_append;
  decltype(&::curl_slist_free_all) slist_free_all;
  decltype(&::curl_url) url;
  decltype(&::curl_url_cleanup) url_cleanup;
  decltype(&::curl_url_set) url_set;
  decltype(&::curl_url_get) url_get;
  decltype(&::curl_free) free;
  decltype(&::curl_easy_reset) easy_reset;
};

// The same one always. NULL, with an error text that says what to install, if this machine has none. [any] thread.
inline const Curl* LoadCurl(std::string* error);

// ---- implementation ----

namespace curl_detail {

template <typename Function>
bool Find(void* library, const char* name, Function* function) {
  *function = reinterpret_cast<Function>(dlsym(library, name));
  return *function != nullptr;
}

inline bool FindFunctions(void* library, Curl* curl) {
  return Find(library, "curl_easy_init", &curl->easy_init) &&
         Find(library, "curl_easy_cleanup", &curl->easy_cleanup) &&
         Find(library, "curl_easy_setopt", &curl->easy_setopt) &&
         Find(library, "curl_easy_getinfo", &curl->easy_getinfo) &&
         Find(library, "curl_easy_perform", &curl->easy_perform) &&
         Find(library, "curl_easy_strerror", &curl->easy_strerror) &&
         Find(library, "curl_slist_append", &curl->slist_append) &&
         Find(library, "curl_slist_free_all", &curl->slist_free_all) &&
         Find(library, "curl_url", &curl->url) && Find(library, "curl_url_cleanup", &curl->url_cleanup) &&
         Find(library, "curl_url_set", &curl->url_set) && Find(library, "curl_url_get", &curl->url_get) &&
         Find(library, "curl_free", &curl->free) && Find(library, "curl_easy_reset", &curl->easy_reset);
}

// Returns an error text, or an empty string.
inline std::string Load(Curl* curl) {
  constexpr const char* kUsers = "S3, OIDC, OTLP and webhooks need";
  std::string reason;
  for (const char* name : {"libcurl.so.4", "libcurl-gnutls.so.4"}) {
    void* const library = dlopen(name, RTLD_NOW | RTLD_LOCAL);
    if (library == nullptr) {
      const char* const text = dlerror();
      if (reason.empty() && text != nullptr) reason = text;
      continue;
    }
    if (FindFunctions(library, curl)) return "";
    // The URL functions are the newest that Curl has. RHEL 8 ships 7.61.
    decltype(&::curl_version_info) version_info = nullptr;
    const char* const version = Find(library, "curl_version_info", &version_info)
                                    ? version_info(CURLVERSION_FIRST)->version
                                    : "unknown";
    return std::string("the installed libcurl (version ") + version + ") is too old: " + kUsers +
           " 7.62 or later. Upgrade it, or put a newer " + name + " on LD_LIBRARY_PATH";
  }
  return std::string("cannot load libcurl.so.4, which ") + kUsers +
         ": install the package libcurl4 (RHEL: libcurl). " + reason;
}

}  // namespace curl_detail

inline const Curl* LoadCurl(std::string* error) {
  static Curl curl;
  static const std::string fault = curl_detail::Load(&curl);
  if (fault.empty()) return &curl;
  *error = fault;
  return nullptr;
}

}  // namespace keyway
