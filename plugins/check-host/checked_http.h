// SPDX-License-Identifier: Apache-2.0
//
// keyway.http-handler/1 under check. A crash or an exception in a handler is attributed to its plugin.
#pragma once

#include "facade.h"
#include "keyway/http.h"
#include "verdict.h"

namespace keyway::check {

class CheckedHttpHandler {
 public:
  // The subject and the facade must outlive this object.
  CheckedHttpHandler(const Subject* subject, kw_plugin* inner, const kw_http_handler& table, Facade* facade);

  [[nodiscard]] const kw_http_handler& inner() const { return table_; }
  [[nodiscard]] const kw_http_handler& table() const { return outer_; }

 private:
  static void Handle(kw_plugin* plugin, const kw_http_request* request, const kw_http_responder* responder);
  static int32_t ConfinesPages(kw_plugin* plugin);

  const Subject& subject_;
  kw_plugin* const inner_;
  const kw_http_handler table_;
  kw_http_handler outer_;
};

}  // namespace keyway::check
