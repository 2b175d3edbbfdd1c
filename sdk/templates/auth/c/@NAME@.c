/* SPDX-License-Identifier: Apache-2.0
 *
 * @NAME@: authenticates clients by token instead of password. A file maps each token to a user:
 *
 *     # token        user    groups
 *     9f2c61d0b7e4   alice
 *     51e8a07c33d9   bob     dev,ops
 *
 * A line with groups names an external identity, which needs no stored user. The option group_roles maps its groups
 * to roles. A token that is not in the file goes to the node's next authenticator.
 *
 * The plugin follows the file without a restart. A deleted token stops working within two seconds, also on open
 * connections. A missing file has no tokens, and a malformed line is logged and skipped. Either one stops the next start,
 * so correct it at once. Each member reads its own file, so
 * change it on all of them. Tokens never expire, and cross the network in clear text unless the client port has TLS.
 *
 * This plugin only identifies the caller. The cluster stores the permissions (`keywayctl user`, `keywayctl
 * role`). keyway/authenticator.h describes the other kinds of evidence: certificates and passwords. */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "keyway/authenticator.h"
#include "keyway/entry.h"
#include "keyway/error.h"
#include "keyway/host.h"

#define HOLDS_NS 1000000000u /* How long a connection may cache a result. */
enum { TOKENS_MAX = 10000, FILE_BYTES_MAX = 4 << 20, POLL_INTERVAL_MS = 250 };

struct token {
  char text[129], user[129], groups[129];
};
struct file {
  char *text; /* It is NULL if the file cannot be read. */
  int failure; /* An errno value, or 0. */
};
struct tokens {
  kw_plugin plugin; /* Must be first, so that the pointers can be cast. */
  const kw_host *host;
  char *path;
  struct file seen; /* It belongs to the follower after start(). */
  pthread_t follower;
  int stop_event;
  pthread_mutex_t mutex; /* Guards the fields below. */
  struct token *list;
  size_t count;
};

static struct tokens *tokens_of(kw_plugin *plugin) { return (struct tokens *)plugin; }

/* Compares in constant time, so that timing does not reveal a token. */
static int is_same(const char *text, kw_slice shown) {
  unsigned difference = strlen(text) != shown.len;
  for (size_t i = 0; i < shown.len && text[i] != '\0'; ++i)
    difference |= (unsigned)(text[i] ^ (char)shown.ptr[i]);
  return difference == 0;
}

static int32_t authenticate(kw_plugin *plugin, const kw_evidence *evidence, kw_principal *out,
                            kw_completion *completion) {
  struct tokens *const tokens = tokens_of(plugin);
  struct token copy, *found = NULL;
  pthread_mutex_lock(&tokens->mutex);
  for (size_t i = 0; i < tokens->count; ++i) {
    if (!is_same(tokens->list[i].text, evidence->primary)) continue;
    copy = tokens->list[i];
    found = &copy;
  }
  pthread_mutex_unlock(&tokens->mutex);
  if (found == NULL) return kw_refuse(completion, KW_NOT_FOUND, "other: the token is not in the token file");
  if (found->groups[0] != '\0' && !kw_mark_external(out)) return KW_UNAUTHENTICATED;
  for (const char *rest = found->groups; *rest != '\0';) {
    const kw_slice group = {(const uint8_t *)rest, strcspn(rest, ",")};
    out->groups->write(out->groups->self, group);
    rest += group.len + (rest[group.len] == ',');
  }
  out->len = (uint32_t)strlen(found->user);
  memcpy(out->name, found->user, out->len);
  out->shown_at = 0;
  out->holds_ns = HOLDS_NS;
  return KW_OK;
}
static int32_t issue_token(kw_plugin *plugin, const kw_principal *principal, kw_slice token_key,
                           kw_credential *out, kw_error *error) {
  (void)plugin, (void)principal, (void)token_key, (void)out;
  return kw_fail(error, KW_FAILED_PRECONDITION, "cannot issue tokens: add them to the token file");
}

static const kw_authenticator TABLE = {.size = sizeof(kw_authenticator),
                                       .caps = KW_KNOWS(KW_EVIDENCE_TOKEN) | KW_AUTH_CHAINS | KW_AUTH_EXTERNAL,
                                       .authenticate = authenticate,
                                       .issue_token = issue_token};

static struct file read_file(const char *path) {
  struct file file = {malloc(FILE_BYTES_MAX + 1), 0};
  if (file.text == NULL) return (struct file){NULL, ENOMEM};
  const int descriptor = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
  size_t size = 0;
  ssize_t count = -1;
  while (descriptor >= 0 && (count = read(descriptor, file.text + size, FILE_BYTES_MAX + 1 - size)) > 0)
    size += (size_t)count;
  file.failure = count < 0 ? errno : size > FILE_BYTES_MAX ? EFBIG : 0;
  if (file.failure == 0 && memchr(file.text, '\0', size) != NULL) file.failure = EILSEQ; /* UTF-16, for example. */
  if (descriptor >= 0) close(descriptor);
  if (file.failure == 0) {
    file.text[size] = '\0';
    return file;
  }
  free(file.text);
  return (struct file){NULL, file.failure};
}

/* Returns 1 for a token, 0 for a line without one, and -1 for a malformed line. */
static int parse_line(const char *rest, struct token *out) {
  char *const words[] = {out->text, out->user, out->groups};
  size_t count = 0;
  memset(out, 0, sizeof *out);
  for (size_t length; rest += strspn(rest, " \t\r"), (length = strcspn(rest, " \t\r\n#")) != 0; rest += length) {
    if (count == 3 || length >= sizeof out->text) return -1;
    memcpy(words[count++], rest, length);
  }
  return count == 0 ? 0 : count == 1 ? -1 : 1;
}

/* Replaces the tokens with the valid lines of `tokens->seen`. Sets `error` to the first fault, or to KW_OK. */
static void load_tokens(struct tokens *tokens, kw_error *error) {
  struct token *const list = calloc(TOKENS_MAX, sizeof *list), token;
  const int failure = list == NULL ? ENOMEM : tokens->seen.failure;
  const char *line = failure == 0 ? tokens->seen.text : "";
  char fault[100] = "";
  size_t count = 0;
  if (failure != 0) snprintf(fault, sizeof fault, "%s", strerror(failure));
  if (strncmp(line, "\xEF\xBB\xBF", 3) == 0) line += 3; /* Some editors write this byte order mark. */
  for (int number = 1; *line != '\0'; ++number) {
    const int result = parse_line(line, &token);
    if (result > 0 && count < TOKENS_MAX) {
      list[count++] = token;
    } else if (result != 0 && fault[0] == '\0') {
      snprintf(fault, sizeof fault, "line %d: %s", number,
               result > 0 ? "too many tokens" : "expected TOKEN USER [GROUP,...], each of at most 128 bytes");
    }
    line += strcspn(line, "\n");
    line += *line == '\n';
  }
  pthread_mutex_lock(&tokens->mutex);
  free(tokens->list);
  tokens->list = list;
  tokens->count = count;
  pthread_mutex_unlock(&tokens->mutex);
  kw_fail(error, fault[0] == '\0' ? KW_OK : KW_INVALID_ARGUMENT, "");
  if (error->code != KW_OK) snprintf(error->text, sizeof error->text, "%.130s: %s", tokens->path, fault);
}

static kw_slice slice_of(const char *text) { return (kw_slice){(const uint8_t *)text, strlen(text)}; }

/* This has its own thread, because authenticate() must not wait for the disk. */
static void *follow_file(void *self) {
  struct tokens *const tokens = self;
  const kw_log *const log = tokens->host->get(tokens->host, KW_LOG);
  struct pollfd stopped = {tokens->stop_event, POLLIN, 0};
  for (int is_loaded = 1; poll(&stopped, 1, POLL_INTERVAL_MS) <= 0;) {
    const struct file file = read_file(tokens->path);
    const int has_changed =
        file.failure != tokens->seen.failure || (file.text != NULL && strcmp(file.text, tokens->seen.text) != 0);
    free(tokens->seen.text);
    tokens->seen = file;
    /* The file may still be being written, so a change counts only when two reads agree. */
    if (has_changed) is_loaded = 0;
    if (has_changed || is_loaded) continue;
    is_loaded = 1;
    kw_error error = {.size = sizeof error};
    char count[24];
    load_tokens(tokens, &error);
    snprintf(count, sizeof count, "%zu", tokens->count);
    const kw_field fault = {"error", slice_of(error.text)};
    const kw_field loaded[] = {{"file", slice_of(tokens->path)}, {"tokens", slice_of(count)}};
    if (error.code != KW_OK) log->write(tokens->host, KW_LOG_ERROR, "token_file_invalid", &fault, 1);
    log->write(tokens->host, KW_LOG_INFO, "token_file_loaded", loaded, 2);
  }
  return NULL;
}

static int32_t start(kw_plugin *plugin, kw_error *error) {
  struct tokens *const tokens = tokens_of(plugin);
  tokens->seen = read_file(tokens->path);
  load_tokens(tokens, error);
  if (error->code != KW_OK) return error->code;
  tokens->stop_event = eventfd(0, EFD_CLOEXEC);
  if (tokens->stop_event >= 0 && pthread_create(&tokens->follower, NULL, follow_file, tokens) == 0) return KW_OK;
  if (tokens->stop_event >= 0) close(tokens->stop_event);
  return kw_fail(error, KW_RESOURCE_EXHAUSTED, "cannot follow the token file: no descriptor or thread is left");
}
static void stop(kw_plugin *plugin) {
  struct tokens *const tokens = tokens_of(plugin);
  eventfd_write(tokens->stop_event, 1);
  pthread_join(tokens->follower, NULL);
  close(tokens->stop_event);
}
static void destroy(kw_plugin *plugin) {
  pthread_mutex_destroy(&tokens_of(plugin)->mutex);
  free(tokens_of(plugin)->seen.text);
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
  struct tokens *const made = calloc(1, sizeof *made);
  if (made == NULL) return kw_fail(error, KW_RESOURCE_EXHAUSTED, "create: out of memory");
  for (size_t i = 0; i < item_count;
       ++i) { /* The host has checked that the option is set. */
    if (strcmp(items[i].key, "file") == 0)
      made->path = strndup((const char *)items[i].value.ptr, items[i].value.len);
  }
  made->plugin = (kw_plugin){sizeof(kw_plugin), 0, made, start, stop, destroy, interface_of};
  made->host = host;
  pthread_mutex_init(&made->mutex, NULL);
  *out = &made->plugin;
  return KW_OK;
}

static const kw_config_field FIELDS[] = {
    {"file", "path", NULL, "File with one token, its user and optional groups on each line."},
    KW_MAPPING_FIELDS};

KW_PLUGIN(PLUGIN_ID, "@NAME@", "0.1.0", "Apache-2.0", "alpha", (KW_AUTHENTICATOR), (KW_LOG), .fields = FIELDS,
          .field_count = sizeof FIELDS / sizeof *FIELDS, .create = create)
