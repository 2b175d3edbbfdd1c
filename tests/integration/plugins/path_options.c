/* SPDX-License-Identifier: Apache-2.0
 *
 * An authenticator that accepts no token. Its creation fails unless it can read every file that its options name, and
 * unless the option `mode` has the value "groups". */
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "keyway/authenticator.h"
#include "keyway/entry.h"
#include "keyway/error.h"
#include "keyway/host.h"

static const kw_config_field kFields[] = {{"groups", "path", "", "An optional path."},
                                          {"users_file", "string", "", "A path by its name."},
                                          {"extras", "strings", "", "Paths by their values."},
                                          {"mode", "string", "groups", "No path."}};

static int32_t Authenticate(kw_plugin *plugin, const kw_evidence *evidence, kw_principal *out,
                            kw_completion *completion) {
  return kw_refuse(completion, KW_NOT_FOUND, "other: unknown token");
}

static int32_t IssueToken(kw_plugin *plugin, const kw_principal *principal, kw_slice key, kw_credential *out,
                          kw_error *error) {
  return kw_fail(error, KW_FAILED_PRECONDITION, "the plugin issues no tokens");
}

static const kw_authenticator kTable = {.size = sizeof kTable,
                                        .caps = KW_KNOWS(KW_EVIDENCE_TOKEN) | KW_AUTH_CHAINS,
                                        .authenticate = Authenticate,
                                        .issue_token = IssueToken};

static int32_t StartPlugin(kw_plugin *plugin, kw_error *error) { return KW_OK; }
static void StopPlugin(kw_plugin *plugin) {}
static void DestroyPlugin(kw_plugin *plugin) { free(plugin); }
static const void *GetTable(kw_plugin *plugin, const char *id) {
  return strcmp(id, KW_AUTHENTICATOR) == 0 ? &kTable : NULL;
}

static int IsValid(const kw_config_item *item) {
  if (item->value.len == 0) return 1;
  char *const text = strndup((const char *)item->value.ptr, item->value.len);
  const int is_mode = strcmp(item->key, "mode") == 0;
  /* A path with a slash at its end names a directory, which is what an empty path must not become. */
  const int is_valid =
      is_mode ? strcmp(text, "groups") == 0 : access(text, R_OK) == 0 && text[item->value.len - 1] != '/';
  free(text);
  return is_valid;
}

static int32_t CreatePlugin(const kw_host *host, const kw_config_item *items, size_t count, kw_plugin **out,
                            kw_error *error) {
  for (size_t i = 0; i < count; ++i) {
    if (!IsValid(&items[i])) return kw_fail(error, KW_INVALID_ARGUMENT, "an option is invalid");
  }
  *out = malloc(sizeof **out);
  **out = (kw_plugin){sizeof(kw_plugin), 0, *out, StartPlugin, StopPlugin, DestroyPlugin, GetTable};
  return KW_OK;
}

KW_PLUGIN(paths, "paths", "1.0.0", "Apache-2.0", "alpha", (KW_AUTHENTICATOR), (KW_LOG), .fields = kFields,
          .field_count = sizeof kFields / sizeof kFields[0], .create = CreatePlugin)
