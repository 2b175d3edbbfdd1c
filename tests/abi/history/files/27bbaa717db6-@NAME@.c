/* SPDX-License-Identifier: Apache-2.0
 *
 * @NAME@: clients show a token instead of a password. A file has the tokens, each with the user who it stands for:
 *
 *   # token         user
 *   9f2c61d0b7e4    alice
 *
 * Who a client is, is said here; what he may do, the cluster keeps (keywayctl user, role). keyway/authenticator.h says what
 * else an authenticator can know: certificates and passwords. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "keyway/authenticator.h"
#include "keyway/entry.h"
#include "keyway/error.h"
#include "keyway/host.h"

#define HOLDS_NS 60000000000u /* Whoever asks may keep an answer for so long. */
enum { TOKENS_MAX = 10000 };

struct token {
  char text[129], user[129];
};
struct tokens {
  kw_plugin plugin; /* First, so that its address is that of all. */
  char *path;
  struct token *list; /* Constant from the start on, so that any thread may read it. */
  size_t count;
};

static struct tokens *tokens_of(kw_plugin *plugin) { return (struct tokens *)plugin; }

/* Takes as long whether they differ in the first byte or in the last. */
static int is_same(const char *text, kw_slice shown) {
  unsigned difference = strlen(text) != shown.len;
  for (size_t i = 0; i < shown.len && text[i] != '\0'; ++i)
    difference |= (unsigned)(text[i] ^ (char)shown.ptr[i]);
  return difference == 0;
}

static int32_t authenticate(kw_plugin *plugin, const kw_evidence *evidence, kw_principal *out,
                            kw_completion *completion) {
  const struct tokens *const tokens = tokens_of(plugin);
  const struct token *found = NULL;
  (void)completion;
  for (size_t i = 0; i < tokens->count; ++i) {
    if (is_same(tokens->list[i].text, evidence->primary)) found = &tokens->list[i];
  }
  if (found == NULL) return KW_UNAUTHENTICATED;
  out->len = (uint32_t)strlen(found->user);
  memcpy(out->name, found->user, out->len);
  out->shown_at = 0;
  out->holds_ns = HOLDS_NS;
  return KW_OK;
}
static int32_t issue_token(kw_plugin *plugin, const kw_principal *principal, kw_slice token_key,
                           kw_credential *out, kw_error *error) {
  (void)plugin, (void)principal, (void)token_key, (void)out;
  return kw_fail(error, KW_FAILED_PRECONDITION, "tokens are given out in the file of this plugin alone");
}

static const kw_authenticator TABLE = {.size = sizeof(kw_authenticator),
                                       .caps = KW_KNOWS(KW_EVIDENCE_TOKEN),
                                       .authenticate = authenticate,
                                       .issue_token = issue_token};

static int32_t fail_at(const struct tokens *tokens, int line, const char *what, kw_error *error) {
  snprintf(error->text, sizeof error->text, "%.150s: line %d: %s", tokens->path, line, what);
  return error->code = KW_INVALID_ARGUMENT;
}

static int32_t start(kw_plugin *plugin, kw_error *error) {
  struct tokens *const tokens = tokens_of(plugin);
  char line[512], more[2];
  int32_t code = KW_OK;
  FILE *const file = fopen(tokens->path, "re");
  if (file == NULL) return fail_at(tokens, 0, strerror(errno), error);
  tokens->list = calloc(TOKENS_MAX, sizeof *tokens->list);
  if (tokens->list == NULL) code = fail_at(tokens, 0, "out of memory", error);
  for (int number = 1; code == KW_OK && fgets(line, sizeof line, file) != NULL; ++number) {
    line[strcspn(line, "#")] = '\0';
    struct token *const token = &tokens->list[tokens->count];
    const int words = sscanf(line, "%128s %128s %1s", token->text, token->user, more);
    if (words <= 0) continue;
    if (words != 2) {
      code = fail_at(tokens, number, "not a token and a user, of 128 bytes at most", error);
    } else if (++tokens->count == TOKENS_MAX) {
      code = fail_at(tokens, number, "too many tokens", error);
    }
  }
  fclose(file);
  return code;
}
static void stop(kw_plugin *plugin) { (void)plugin; }
static void destroy(kw_plugin *plugin) {
  free(tokens_of(plugin)->list);
  free(tokens_of(plugin)->path);
  free(plugin);
}
static const void *interface_of(kw_plugin *plugin, const char *interface_id) {
  (void)plugin;
  return strcmp(interface_id, KW_AUTHENTICATOR) == 0 ? &TABLE : NULL;
}

static int32_t create(const kw_host *host, const kw_config_item *items, size_t item_count, kw_plugin **out,
                      kw_error *error) {
  (void)host;
  struct tokens *const made = calloc(1, sizeof *made);
  if (made == NULL) return kw_fail(error, KW_RESOURCE_EXHAUSTED, "create: out of memory");
  for (size_t i = 0; i < item_count;
       ++i) { /* There is one option, and the host has checked that it is given. */
    if (strcmp(items[i].key, "file") == 0)
      made->path = strndup((const char *)items[i].value.ptr, items[i].value.len);
  }
  made->plugin = (kw_plugin){sizeof(kw_plugin), 0, made, start, stop, destroy, interface_of};
  *out = &made->plugin;
  return KW_OK;
}

static const kw_config_field FIELDS[] = {
    {"file", "path", NULL, "The tokens: a line each, with a user behind it."}};

KW_PLUGIN(PLUGIN_ID, "@NAME@", "0.1.0", "Apache-2.0", "alpha", (KW_AUTHENTICATOR), (KW_LOG), .fields = FIELDS,
          .field_count = 1, .create = create)
