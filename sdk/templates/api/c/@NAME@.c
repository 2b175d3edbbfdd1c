/* SPDX-License-Identifier: Apache-2.0
 *
 * @NAME@: a line-based client protocol for the same data that etcd clients see. Each request line gets one
 * response line:
 *
 *     PUT KEY VALUE      OK
 *     GET KEY            VALUE, or (none)
 *     DEL KEY            OK
 *
 * If the member has a certificate for clients, the port serves only TLS, and verifies client certificates as the etcd API
 * does. Otherwise, and with tls = "off", keys and values cross the network in clear text. While authentication is
 * disabled, every accepted client may read and write all keys. Values are sent as they are, so a value with a line break
 * looks like several responses: encode values if other clients write such data.
 *
 * The protocol has no login, so while authentication is enabled, a client needs a certificate that names a user.
 * Each client has a thread, which blocks on the kernel. keyway/kernel.h lists the other requests. */
#define _GNU_SOURCE /* For accept4(). */
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "keyway/cancel.h"
#include "keyway/client_port.h"
#include "keyway/descriptors.h"
#include "keyway/entry.h"
#include "keyway/error.h"
#include "keyway/etcd_error.h"
#include "keyway/kernel.h"
#include "keyway/record.h"

enum { CLIENTS_MAX = 256, LINE_BYTES_MAX = 1 << 20 };

struct client {
  struct api *api;
  pthread_t thread;
  int socket; /* -1 if the slot is free. Its thread is joined when the slot is reused, or in stop(). */
  int has_thread, is_over;
  char address[32];
  kw_connection connection; /* It has the socket for plain text, and the client's identity. */
  kw_request *asked; /* A pending request to the kernel. */
};

struct api {
  kw_plugin plugin; /* Must be first, so that the pointers can be cast. */
  const kw_host *host;
  const kw_kernel *kernel;
  char listen[64];
  int has_tls, listener;
  kw_port port;
  pthread_t acceptor;
  pthread_mutex_t mutex; /* Guards the fields below. */
  int is_stopping;
  struct client clients[CLIENTS_MAX];
};

/* ---- kernel requests ------------------------------------------------------------------------------- */

struct question {
  sem_t answered;
  int32_t code;
  kw_error error;
  kw_reply *reply;
};

/* Runs on the [core] thread. */
static void on_done(kw_request *request, int32_t code, const kw_error *error, kw_reply *reply) {
  struct question *const question = request->ctx;
  question->code = code;
  if (error != NULL) question->error = *error;
  question->reply = reply;
  sem_post(&question->answered);
}

/* Blocks until the reply arrives. The caller must release `question->reply` unless it is NULL. */
static void ask(struct client *client, kw_request *request, struct question *question) {
  struct api *const api = client->api;
  memset(question, 0, sizeof *question);
  sem_init(&question->answered, 0, 0);
  request->caller = client->connection.caller;
  request->done = on_done;
  request->ctx = question;
  pthread_mutex_lock(&api->mutex);
  client->asked = request;
  if (api->is_stopping) kw_cancel(request);
  pthread_mutex_unlock(&api->mutex);
  api->kernel->submit(api->host, &request, 1);
  while (sem_wait(&question->answered) != 0) continue;
  pthread_mutex_lock(&api->mutex);
  client->asked = NULL;
  pthread_mutex_unlock(&api->mutex);
  sem_destroy(&question->answered);
}

/* ---- the protocol -------------------------------------------------------------------------------- */

static int say(const struct client *client, const void *bytes, size_t count) {
  const char *from = bytes;
  while (count != 0) {
    const ssize_t sent = send(client->connection.socket, from, count, MSG_NOSIGNAL);
    if (sent <= 0) return 0;
    from += sent;
    count -= (size_t)sent;
  }
  return 1;
}
static int say_error(const struct client *client, const kw_error *error) {
  const kw_etcd_error *const known = kw_find_etcd_error(error->detail);
  char line[300];
  const int count = snprintf(line, sizeof line, "ERROR %s\n", known != NULL ? known->text : error->text);
  return say(client, line, (size_t)count);
}

static kw_slice slice_of(const char *text) { return (kw_slice){(const uint8_t *)text, strlen(text)}; }

static int get_key(struct client *client, const char *key) {
  kw_range_request request = {.req = {.size = sizeof request, .kind = KW_REQ_RANGE},
                              .range = {.key = slice_of(key)}};
  struct question question;
  ask(client, &request.req, &question);
  if (question.code != KW_OK) return say_error(client, &question.error);
  const kw_op_result *const found = &question.reply->results[0];
  kw_record record = {.value = slice_of("(none)")};
  if (found->record_count != 0) kw_read_record(found->records[0], &record);
  const int is_said = say(client, record.value.ptr, record.value.len) && say(client, "\n", 1);
  question.reply->release(question.reply);
  return is_said;
}

static int change_key(struct client *client, uint32_t kind, const char *key, const char *value) {
  const kw_op op = {.kind = kind, .key = slice_of(key), .value = slice_of(value)};
  kw_txn_request request = {.req = {.size = sizeof request, .kind = KW_REQ_TXN},
                            .txn = {.then_ops = &op, .then_count = 1}};
  struct question question;
  ask(client, &request.req, &question);
  if (question.code != KW_OK) return say_error(client, &question.error);
  question.reply->release(question.reply);
  return say(client, "OK\n", 3);
}

static int answer(struct client *client, char *line) {
  static const char kHelp[] = "ERROR expected PUT KEY VALUE, GET KEY or DEL KEY\n";
  char *rest = line;
  const char *const command = strsep(&rest, " "), *const key = strsep(&rest, " ");
  if (key != NULL && strcmp(command, "GET") == 0) return get_key(client, key);
  if (key != NULL && strcmp(command, "PUT") == 0)
    return change_key(client, KW_OP_PUT, key, rest != NULL ? rest : "");
  if (key != NULL && strcmp(command, "DEL") == 0) return change_key(client, KW_OP_DELETE, key, "");
  return say(client, kHelp, sizeof kHelp - 1);
}

static void answer_all(struct client *client) {
  char *const line = malloc(LINE_BYTES_MAX);
  const int copy = fcntl(client->connection.socket, F_DUPFD_CLOEXEC, 0);
  FILE *const in = copy < 0 ? NULL : fdopen(copy, "r");
  while (line != NULL && in != NULL && fgets(line, LINE_BYTES_MAX, in) != NULL) {
    char *const end = line + strcspn(line, "\r\n");
    if (*end == '\0') break; /* The line is too long or incomplete. */
    *end = '\0';
    if (!answer(client, line)) break;
  }
  if (in != NULL) fclose(in);
  if (in == NULL && copy >= 0) close(copy);
  free(line);
}

static void *serve(void *self) {
  struct client *const client = self;
  if (kw_connection_open(&client->connection, &client->api->port, client->socket, client->address, NULL, NULL))
    answer_all(client);
  kw_connection_finish(&client->connection);
  pthread_mutex_lock(&client->api->mutex);
  client->is_over = 1;
  pthread_mutex_unlock(&client->api->mutex);
  return NULL;
}

/* ---- clients ------------------------------------------------------------------------------------- */

static void join(struct client *client) {
  if (client->has_thread) pthread_join(client->thread, NULL);
  if (client->has_thread) close(client->socket);
  client->has_thread = client->is_over = 0;
}

static void *accept_all(void *self) {
  struct api *const api = self;
  for (;;) {
    struct client *place = NULL;
    struct sockaddr_in peer;
    socklen_t peer_size = sizeof peer;
    char host[INET_ADDRSTRLEN];
    const int socket = accept4(api->listener, (struct sockaddr *)&peer, &peer_size, SOCK_CLOEXEC);
    if (socket < 0 && errno == EINVAL) return NULL; /* stop() has shut down the socket. */
    if (socket < 0) {
      usleep(10000); /* For example, no file descriptor is free. */
      continue;
    }
    if (socket >= kw_client_descriptors_max()) {
      close(socket);
      continue;
    }
    pthread_mutex_lock(&api->mutex);
    for (size_t i = 0; place == NULL && i < CLIENTS_MAX; ++i) {
      if (!api->clients[i].has_thread || api->clients[i].is_over) place = &api->clients[i];
    }
    pthread_mutex_unlock(&api->mutex);
    if (place != NULL) {
      join(place);
      place->api = api;
      place->socket = socket;
      inet_ntop(AF_INET, &peer.sin_addr, host, sizeof host);
      snprintf(place->address, sizeof place->address, "%s:%u", host, (unsigned)ntohs(peer.sin_port));
      place->has_thread = pthread_create(&place->thread, NULL, serve, place) == 0;
    }
    if (place == NULL || !place->has_thread) close(socket);
  }
}

static int32_t start(kw_plugin *plugin, kw_error *error) {
  struct api *const api = (struct api *)plugin;
  struct sockaddr_in address = {.sin_family = AF_INET};
  const int on = 1;
  char *const colon = strrchr(api->listen, ':');
  if (colon == NULL) return kw_fail(error, KW_INVALID_ARGUMENT, "listen: expected ADDRESS:PORT");
  *colon = '\0';
  address.sin_port = htons((uint16_t)atoi(colon + 1));
  const int is_address = inet_pton(AF_INET, api->listen, &address.sin_addr) == 1;
  *colon = ':';
  if (!is_address) return kw_fail(error, KW_INVALID_ARGUMENT, "listen: expected an IPv4 address and a port");
  api->kernel = api->host->get(api->host, KW_KERNEL);
  kw_port_init(&api->port, api->host);
  const int32_t code = api->has_tls ? kw_port_enable_tls(&api->port, error) : KW_OK;
  if (code != KW_OK) {
    kw_port_destroy(&api->port);
    return code;
  }
  api->listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  setsockopt(api->listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
  if (bind(api->listener, (const struct sockaddr *)&address, sizeof address) != 0 ||
      listen(api->listener, 128) != 0 || pthread_create(&api->acceptor, NULL, accept_all, api) != 0) {
    close(api->listener);
    kw_port_destroy(&api->port);
    return kw_fail(error, KW_UNAVAILABLE, "listen: the port is in use, or not allowed");
  }
  kw_port_attach(&api->port);
  return KW_OK;
}

static void stop(kw_plugin *plugin) {
  struct api *const api = (struct api *)plugin;
  shutdown(api->listener, SHUT_RDWR); /* Unblocks accept4(). */
  pthread_join(api->acceptor, NULL);
  close(api->listener);
  pthread_mutex_lock(&api->mutex);
  api->is_stopping = 1;
  for (size_t i = 0; i < CLIENTS_MAX; ++i) {
    if (api->clients[i].has_thread) shutdown(api->clients[i].socket, SHUT_RDWR);
    if (api->clients[i].asked != NULL) kw_cancel(api->clients[i].asked);
  }
  pthread_mutex_unlock(&api->mutex);
  for (size_t i = 0; i < CLIENTS_MAX; ++i) join(&api->clients[i]);
  kw_port_destroy(&api->port);
}

/* ---- the plugin ---------------------------------------------------------------------------------- */

static void destroy(kw_plugin *plugin) {
  pthread_mutex_destroy(&((struct api *)plugin)->mutex);
  free(plugin);
}
static const void *interface_of(kw_plugin *plugin, const char *interface_id) {
  static const uint64_t kEmptyTable = sizeof kEmptyTable;
  (void)plugin;
  return strcmp(interface_id, KW_API) == 0 ? &kEmptyTable : NULL;
}

static int32_t create(const kw_host *host, const kw_config_item *items, size_t item_count, kw_plugin **out,
                      kw_error *error) {
  struct api *const made = calloc(1, sizeof *made);
  if (made == NULL) return kw_fail(error, KW_RESOURCE_EXHAUSTED, "create: out of memory");
  for (size_t i = 0; i < item_count; ++i) {
    if (strcmp(items[i].key, "tls") == 0)
      made->has_tls = items[i].value.len != 3 || memcmp(items[i].value.ptr, "off", 3) != 0;
    if (strcmp(items[i].key, "listen") != 0) continue;
    snprintf(made->listen, sizeof made->listen, "%.*s", (int)items[i].value.len,
             (const char *)items[i].value.ptr);
  }
  made->plugin = (kw_plugin){sizeof(kw_plugin), 0, made, start, stop, destroy, interface_of};
  made->host = host;
  pthread_mutex_init(&made->mutex, NULL);
  *out = &made->plugin;
  return KW_OK;
}

static const kw_config_field FIELDS[] = {
    {"listen", "string", "127.0.0.1:7000", "IPv4 address and port on which to accept clients."},
    KW_PORT_TLS_FIELD};

KW_PLUGIN(PLUGIN_ID, "@NAME@", "0.1.0", "Apache-2.0", "alpha", (KW_API),
          (KW_KERNEL, KW_IDENTITY, KW_CLOCK, KW_CONNECTIONS, KW_LOG), .fields = FIELDS,
          .field_count = sizeof FIELDS / sizeof *FIELDS, .create = create)
