// SPDX-License-Identifier: Apache-2.0
#include "http/curl.h"

#include <dlfcn.h>

namespace keyway {
namespace {

template <typename Function>
bool Find(void* library, const char* name, Function* function) {
  *function = reinterpret_cast<Function>(dlsym(library, name));
  return *function != nullptr;
}

bool Load(Curl* curl) {
  void* library = nullptr;
  for (const char* name : {"libcurl.so.4", "libcurl-gnutls.so.4"}) {
    if (library == nullptr) library = dlopen(name, RTLD_NOW | RTLD_LOCAL);
  }
  return library != nullptr && Find(library, "curl_easy_init", &curl->easy_init) &&
         Find(library, "curl_easy_cleanup", &curl->easy_cleanup) &&
         Find(library, "curl_easy_setopt", &curl->easy_setopt) &&
         Find(library, "curl_easy_getinfo", &curl->easy_getinfo) &&
         Find(library, "curl_easy_perform", &curl->easy_perform) &&
         Find(library, "curl_easy_strerror", &curl->easy_strerror) &&
         Find(library, "curl_slist_append", &curl->slist_append) &&
         Find(library, "curl_slist_free_all", &curl->slist_free_all) &&
         Find(library, "curl_url", &curl->url) && Find(library, "curl_url_cleanup", &curl->url_cleanup) &&
         Find(library, "curl_url_set", &curl->url_set) && Find(library, "curl_url_get", &curl->url_get) &&
         Find(library, "curl_free", &curl->free);
}

}  // namespace

const Curl* LoadCurl(std::string* error) {
  static Curl curl;
  static const bool is_loaded = Load(&curl);
  if (is_loaded) return &curl;
  *error = "cannot load libcurl.so.4, which S3 and OTLP need: install the package libcurl4";
  return nullptr;
}

}  // namespace keyway
