/* SPDX-License-Identifier: Apache-2.0
 *
 * Since 1.2. keyway.http-handler/1 lets the plugin of an [[http]] section answer HTTP requests below one path on the
 * node's client ports, without a server of its own. keyway.http-mounts/1 is the host service through which an API
 * plugin finds these handlers.
 *
 * Handlers start before the API plugins and stop after them. A handler has no access to the kernel. It can forward a
 * request to the API plugin's own routes, where the request runs with the rights of the client that sent it.
 *
 * The API plugin authenticates the connection and checks the Host header before it calls a handler. It refuses every
 * request except GET that comes from a page of another origin. */
#ifndef KEYWAY_HTTP_H
#define KEYWAY_HTTP_H

#include "keyway/abi.h"
#include "keyway/host.h"

#ifdef __cplusplus
extern "C" {
#endif

#define KW_HTTP_HANDLER "keyway.http-handler/1"
#define KW_HTTP_MOUNTS "keyway.http-mounts/1"

/* All slices are [call]. A handler does not see the request's headers or body. */
typedef struct kw_http_request {
  uint32_t size, reserved;
  kw_slice method;
  kw_slice path;  /* the part after the mount path, not percent-decoded; empty for the mount path itself */
  kw_slice query; /* without the question mark */
} kw_http_request;

/* All slices are [call]. */
typedef struct kw_http_response {
  uint32_t size;
  uint32_t status;       /* 200 to 599 */
  kw_slice content_type; /* required */
  kw_slice body;
  /* If not empty, the fields above are ignored, and the API plugin serves the request as if it had been sent to this
   * path of its JSON API, such as "/v3/kv/range". The client's certificate names a caller without a token only if
   * the operator has allowed that, because it may be the certificate of a reverse proxy. */
  kw_slice forward_to;
} kw_http_response;

typedef struct kw_http_responder {
  void *self;
  void (*respond)(void *self, const kw_http_response *response);
} kw_http_responder;

typedef struct kw_http_handler {
  uint32_t size, caps;
  /* [inst] "/NAME/", where NAME has lower-case letters, digits and hyphens. No two handlers may have the same path. */
  const char *mount_path;
  /* [inst] Headers with lower-case names for every response below the mount path, including the API plugin's errors. */
  const kw_field *headers;
  size_t header_count;
  /* [any] Calls respond() exactly once before it returns. The arguments are [call]. */
  void (*handle)(kw_plugin *plugin, const kw_http_request *request, const kw_http_responder *responder);
  /* [control] Optional. If it returns 1, the API plugin refuses the JSON API to web pages of the node's own origin, so
   * that they can reach it only through forward_to. */
  int32_t (*confines_pages)(kw_plugin *plugin);
} kw_http_handler;

typedef struct kw_http_mount {
  const char *plugin_id;
  kw_plugin *plugin;              /* the first argument of the handler's functions */
  const kw_http_handler *handler; /* complete: every optional function is present */
} kw_http_mount;

typedef struct kw_http_mounts {
  uint32_t size, reserved;
  /* [control] For the start() of an API plugin. Returns the number of handlers, and sets `out` to an array that is
   * valid until that plugin's stop() returns. */
  size_t (*list)(const kw_host *host, const kw_http_mount **out);
} kw_http_mounts;

#ifdef __cplusplus
}
#endif
#endif /* KEYWAY_HTTP_H */
