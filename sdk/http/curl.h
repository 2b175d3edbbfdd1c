// SPDX-License-Identifier: Apache-2.0
//
// libcurl, loaded when it is needed: see README.md.
#pragma once

#include <curl/curl.h>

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
};

// The same one always. NULL, with an error text that says what to install, if this machine has none. [any] thread.
const Curl* LoadCurl(std::string* error);

}  // namespace keyway
