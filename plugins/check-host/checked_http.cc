// SPDX-License-Identifier: Apache-2.0
#include "checked_http.h"

#include "call_stack.h"

namespace keyway::check {
namespace {

constexpr Function kHttpHandle{"http-handler.handle"};
constexpr Function kHttpConfinesPages{"http-handler.confines_pages", KW_THREAD_CONTROL};

}  // namespace

CheckedHttpHandler::CheckedHttpHandler(const Subject* subject, kw_plugin* inner, const kw_http_handler& table,
                                       Facade* facade)
    : subject_(*subject), inner_(inner), table_(table), outer_(table) {
  facade->http_handler = this;
  Replace(&outer_.handle, &CheckedHttpHandler::Handle);
  Replace(&outer_.confines_pages, &CheckedHttpHandler::ConfinesPages);
}

void CheckedHttpHandler::Handle(kw_plugin* plugin, const kw_http_request* request,
                                const kw_http_responder* responder) {
  CheckedHttpHandler& self = *Facade::Of(plugin).http_handler;
  Guarded(self.subject_, kHttpHandle, [&] { self.table_.handle(self.inner_, request, responder); });
}

int32_t CheckedHttpHandler::ConfinesPages(kw_plugin* plugin) {
  CheckedHttpHandler& self = *Facade::Of(plugin).http_handler;
  return Guarded(self.subject_, kHttpConfinesPages, [&] { return self.table_.confines_pages(self.inner_); });
}

}  // namespace keyway::check
