/* SPDX-License-Identifier: Apache-2.0
 *
 * Applies the member's rules to the connections of an API plugin with a thread for each client. A port serves TLS with the
 * member's certificate, identifies clients by theirs, closes a connection whose certificate is revoked, and obeys
 * `keywayctl disconnect`. C++ plugins get this from keyway/client_threads.hpp, and the Rust crate has it in connection.rs.
 *
 *   start():          kw_port_init(&port, host); kw_port_enable_tls(&port, error); kw_port_attach(&port);
 *   client's thread:  if (kw_connection_open(&connection, &port, socket, address, NULL, NULL)) serve(&connection);
 *                     kw_connection_finish(&connection);
 *   stop():           shut down the accepted sockets, join their threads, and call kw_port_destroy(&port).
 *
 * The plugin needs KW_IDENTITY, KW_CLOCK, KW_CONNECTIONS and KW_LOG. With TLS, a second thread relays between the network and
 * a local socket, so the plugin uses recv(), send() and poll() in either case. */
#ifndef KEYWAY_CLIENT_PORT_H
#define KEYWAY_CLIENT_PORT_H
/* NOLINTBEGIN(modernize-*,google-readability-casting): this header is also C. */

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <semaphore.h>
#include <sys/socket.h>
#include <unistd.h>

#include "keyway/connections.h"
#include "keyway/descriptors.h"
#include "keyway/error.h"
#include "keyway/host.h"
#include "keyway/kernel.h"
#include "keyway/server_tls.h"

/* An element for the plugin's kw_config_field array. Call kw_port_enable_tls() unless the value is "off". */
/* clang-format off */
#define KW_PORT_TLS_FIELD \
  {"tls", "enum(auto|off)", "auto", \
   "auto: serve TLS and verify client certificates if the member has a certificate for clients. off: serve plain text."}
/* clang-format on */

enum { KW_PORT_HANDSHAKE_TIMEOUT_MS = 10000, KW_PORT_CHECK_INTERVAL_MS = 1000, KW_PORT_RECORD_BYTES = 16384 };

typedef struct kw_connection kw_connection;

/* All fields are private. */
typedef struct kw_port {
  const kw_host *host;
  const kw_identity *identity; /* It is NULL for plain text. */
  const kw_clock *clock;
  const kw_connections *service;
  kw_connection_source source;
  kw_openssl openssl;
  pthread_mutex_t mutex; /* Guards the list, and the `user` and `is_closed` of its connections. */
  kw_connection *first;
  pthread_mutex_t tls_mutex; /* Guards the fields below. The core thread never waits for it. */
  void *context;
  uint64_t generation, next_log_ms;
} kw_port;

struct kw_connection {
  int socket;       /* Carries the client's plain text. */
  kw_caller caller; /* The identity of the client's certificate, or else anonymous. It has the address. */

  /* The other fields are private. */
  kw_port *port;
  kw_connection *previous, *next;
  void (*on_close)(void *context);
  void *context, *session;
  int network, relay_socket, has_relay, is_closed;
  pthread_t relay;
  kw_peer_certificates certificates;
  uint64_t generation;
  char address[80], user[513], name[KW_CLIENT_NAME_BYTES_MAX];
};

static inline kw_slice kw_port_slice_(const char *text) {
  const kw_slice slice = {(const uint8_t *)text, strlen(text)};
  return slice;
}
static inline uint64_t kw_port_now_ms_(const kw_port *port) {
  return port->clock->mono_ns(port->host) / 1000000;
}

/* ---- keyway.connections/1 ------------------------------------------------------------------------ */

/* Parses an IP address, and maps IPv4 into IPv6. Returns the number of its own bits, or 0. */
static inline unsigned kw_port_parse_ip_(const char *text, size_t length, uint8_t out[16]) {
  char terminated[INET6_ADDRSTRLEN] = "";
  if (length >= sizeof terminated) return 0;
  memcpy(terminated, text, length);
  if (inet_pton(AF_INET6, terminated, out) == 1) return 128;
  memcpy(out, "\0\0\0\0\0\0\0\0\0\0\xff\xff", 12);
  return inet_pton(AF_INET, terminated, out + 12) == 1 ? 32 : 0;
}

/* Returns whether `address` ("10.0.0.7:40312") is in `network` ("10.0.0.7" or "10.0.0.0/8"). */
static inline int kw_port_is_in_network(const char *address, kw_slice network) {
  char text[64] = "";
  uint8_t own[16], wanted[16];
  if (network.len >= sizeof text) return 0;
  memcpy(text, network.ptr, network.len);
  const char *const host = address + (address[0] == '['), *const slash = strchr(text, '/');
  const unsigned all_bits = kw_port_parse_ip_(text, strcspn(text, "/"), wanted);
  if (all_bits == 0 || kw_port_parse_ip_(host, strcspn(host, host == address ? ":" : "%]"), own) == 0)
    return 0;
  char *end = NULL;
  unsigned long bits = slash == NULL ? all_bits : strtoul(slash + 1, &end, 10);
  if (bits > all_bits || (slash != NULL && (end == slash + 1 || *end != '\0'))) return 0;
  bits += 128 - all_bits;
  /* An IPv6 network such as ::/0 contains no IPv4 client. */
  if (bits < 96 && memcmp(own, "\0\0\0\0\0\0\0\0\0\0\xff\xff", 12) == 0) return 0;
  for (unsigned i = 0; i < bits; ++i) {
    if (((own[i / 8] ^ wanted[i / 8]) & (0x80 >> i % 8)) != 0) return 0;
  }
  return 1;
}

/* The caller holds the port's mutex. */
static inline void kw_connection_close_locked_(kw_connection *connection) {
  if (connection->is_closed) return;
  connection->is_closed = 1;
  shutdown(connection->network, SHUT_RDWR);
  if (connection->on_close != NULL) connection->on_close(connection->context);
}

static inline void kw_port_list_(void *self, void *context,
                                 void (*visit)(void *, kw_slice, kw_slice, uint64_t)) {
  kw_port *const port = (kw_port *)self;
  pthread_mutex_lock(&port->mutex);
  for (const kw_connection *each = port->first; each != NULL; each = each->next) {
    if (!each->is_closed) visit(context, kw_port_slice_(each->user), kw_port_slice_(each->address), 1);
  }
  pthread_mutex_unlock(&port->mutex);
}

static inline int64_t kw_port_close_(void *self, kw_slice user, kw_slice address, uint64_t spared) {
  kw_port *const port = (kw_port *)self;
  int64_t closed_count = 0;
  if (user.len == 0 && address.len == 0) return 0;
  pthread_mutex_lock(&port->mutex);
  for (kw_connection *each = port->first; each != NULL; each = each->next) {
    if (each->is_closed || (uintptr_t)each == spared) continue;
    if (user.len != 0 && (strlen(each->user) != user.len || memcmp(each->user, user.ptr, user.len) != 0))
      continue;
    if (address.len != 0 && !kw_port_is_in_network(each->address, address)) continue;
    kw_connection_close_locked_(each);
    ++closed_count;
  }
  pthread_mutex_unlock(&port->mutex);
  return closed_count;
}

/* ---- TLS ----------------------------------------------------------------------------------------- */

/* Logs at most one refusal a second. Returns 0. */
static inline int kw_connection_refuse_(const kw_connection *connection, const char *reason) {
  kw_port *const port = connection->port;
  const kw_log *const log = (const kw_log *)port->host->get(port->host, KW_LOG);
  const uint64_t now_ms = kw_port_now_ms_(port);
  pthread_mutex_lock(&port->tls_mutex);
  const int is_due = now_ms >= port->next_log_ms;
  if (is_due) port->next_log_ms = now_ms + 1000;
  pthread_mutex_unlock(&port->tls_mutex);
  const kw_field fields[] = {{"address", kw_port_slice_(connection->address)},
                             {"reason", kw_port_slice_(reason)}};
  if (is_due && log != NULL) log->write(port->host, KW_LOG_WARN, "api_client_refused", fields, 2);
  return 0;
}

/* Returns the member's current TLS material, which the caller releases, or NULL. */
static inline kw_tls *kw_port_get_material_(const kw_port *port) {
  kw_tls *material = NULL;
  kw_error ignored = {sizeof ignored, 0, 0, 0, {0}};
  return port->identity->tls(port->host, "client-server", &material, &ignored) == KW_OK ? material : NULL;
}

/* Creates the connection's SSL with the current material, and returns whether it succeeded. */
static inline int kw_connection_new_session_(kw_connection *connection) {
  kw_port *const port = connection->port;
  const kw_openssl *const ssl = &port->openssl;
  kw_tls *const material = kw_port_get_material_(port);
  if (material == NULL) return 0;
  pthread_mutex_lock(&port->tls_mutex);
  if (port->context == NULL || port->generation != material->generation) {
    ssl->p_SSL_CTX_free(port->context);
    port->context = kw_openssl_new_context(ssl, material);
    port->generation = material->generation;
  }
  if (port->context != NULL) connection->session = ssl->p_SSL_new(port->context);
  pthread_mutex_unlock(&port->tls_mutex);
  connection->generation = material->generation;
  material->release(material);
  return connection->session != NULL && ssl->p_SSL_set_fd(connection->session, connection->network) == 1 &&
         fcntl(connection->network, F_SETFL, O_NONBLOCK) == 0;
}

/* Returns the event that a failed SSL call waits for, or 0 if the call cannot succeed. */
static inline int kw_connection_awaited_event_(const kw_connection *connection, int result) {
  const int error = connection->port->openssl.p_SSL_get_error(connection->session, result);
  return error == KW_SSL_ERROR_WANT_READ ? POLLIN : error == KW_SSL_ERROR_WANT_WRITE ? POLLOUT : 0;
}

static inline int kw_connection_shake_hands_(kw_connection *connection) {
  const kw_openssl *const ssl = &connection->port->openssl;
  const uint64_t deadline_ms = kw_port_now_ms_(connection->port) + KW_PORT_HANDSHAKE_TIMEOUT_MS;
  for (;;) {
    ssl->p_ERR_clear_error();
    const int result = ssl->p_SSL_accept(connection->session);
    if (result == 1) return 1;
    struct pollfd ready = {connection->network, (short)kw_connection_awaited_event_(connection, result), 0};
    if (ready.events == 0) {
      const char *const reason = kw_openssl_take_error(ssl); /* A probe that only connects leaves none. */
      return reason == NULL ? 0 : kw_connection_refuse_(connection, reason);
    }
    const uint64_t now_ms = kw_port_now_ms_(connection->port);
    if (now_ms >= deadline_ms) return kw_connection_refuse_(connection, "the TLS handshake timed out");
    poll(&ready, 1, (int)(deadline_ms - now_ms));
  }
}

typedef struct kw_port_identification_ {
  sem_t ended;
  kw_error error;
} kw_port_identification_;

static inline void kw_port_on_identified_(kw_completion *completion, int32_t code, const kw_error *error) {
  kw_port_identification_ *const call = (kw_port_identification_ *)completion->ctx;
  kw_fail(&call->error, code, error != NULL ? error->text : "the authenticator refused the certificate");
  sem_post(&call->ended);
}

/* Asks the authenticators about the client's certificate, and returns whether they accept it. */
static inline int kw_connection_identify_(const kw_connection *connection, kw_client *out) {
  const kw_port *const port = connection->port;
  const kw_peer_certificates *const shown = &connection->certificates;
  kw_evidence evidence;
  memset(&evidence, 0, sizeof evidence);
  evidence.size = sizeof evidence;
  evidence.kind = KW_EVIDENCE_X509;
  evidence.role = kw_port_slice_("client");
  evidence.primary.ptr = shown->der;
  evidence.primary.len = shown->leaf_bytes;
  evidence.secondary.ptr = shown->der + shown->leaf_bytes;
  evidence.secondary.len = shown->bytes - shown->leaf_bytes;
  evidence.address = kw_port_slice_(connection->address);
  for (;;) {
    kw_port_identification_ call;
    kw_completion completion;
    memset(&completion, 0, sizeof completion);
    completion.done = kw_port_on_identified_;
    completion.ctx = &call;
    memset(out, 0, sizeof *out);
    out->size = sizeof *out;
    sem_init(&call.ended, 0, 0);
    const int32_t code = port->identity->identify(port->host, &evidence, out, &completion);
    if (code != KW_PENDING) kw_port_on_identified_(&completion, code, NULL);
    while (sem_wait(&call.ended) != 0) continue;
    sem_destroy(&call.ended);
    if (call.error.code == KW_OK) return 1;
    /* All connections ask at once after a change of the material, which may fill the authenticator's queue. */
    struct pollfd closed = {connection->network, 0, 0};
    if (call.error.code != KW_RESOURCE_EXHAUSTED || poll(&closed, 1, 50) > 0)
      return kw_connection_refuse_(connection, call.error.text);
  }
}

/* Returns whether the member still accepts the client, with the same identity. */
static inline int kw_connection_check_(kw_connection *connection) {
  kw_tls *const material = kw_port_get_material_(connection->port);
  if (material == NULL) return kw_connection_refuse_(connection, "the member has no TLS material");
  const int is_required = (material->flags & KW_TLS_REQUIRE_PEER_CERTIFICATE) != 0;
  const int has_changed = material->generation != connection->generation;
  connection->generation = material->generation;
  material->release(material);
  if (connection->certificates.bytes == 0)
    return !is_required || kw_connection_refuse_(connection, "the member now requires a certificate");
  /* The name of an external caller includes its roles, whose rules can change at any time. */
  if (!has_changed && connection->caller.kind != KW_CALLER_EXTERNAL) return 1;
  kw_client client;
  if (!kw_connection_identify_(connection, &client)) return 0;
  return (client.len == connection->caller.name.len &&
          memcmp(client.name, connection->name, client.len) == 0) ||
         kw_connection_refuse_(connection, "the identity of the certificate has changed");
}

/* One direction of the relay. `events` are those that it waits for, on the network and on the local socket. */
typedef struct kw_relay_buffer_ {
  char bytes[KW_PORT_RECORD_BYTES];
  int begin, end, has_ended, network_events, local_events;
} kw_relay_buffer_;

/* Moves at most one record from the client to the plugin. */
static inline void kw_connection_relay_input_(const kw_connection *connection, kw_relay_buffer_ *input) {
  const kw_openssl *const ssl = &connection->port->openssl;
  input->network_events = input->local_events = 0;
  if (input->has_ended) return;
  if (input->begin == input->end) {
    ssl->p_ERR_clear_error();
    const int count = ssl->p_SSL_read(connection->session, input->bytes, sizeof input->bytes);
    if (count <= 0) {
      input->network_events = kw_connection_awaited_event_(connection, count);
      input->has_ended = input->network_events == 0;
      if (input->has_ended) shutdown(connection->relay_socket, SHUT_WR);
      return;
    }
    input->begin = 0;
    input->end = count;
  }
  const ssize_t sent = send(connection->relay_socket, input->bytes + input->begin,
                            (size_t)(input->end - input->begin), MSG_NOSIGNAL | MSG_DONTWAIT);
  if (sent >= 0) input->begin += (int)sent;
  if (sent < 0 && errno == EAGAIN) input->local_events = POLLOUT;
  if (sent < 0 && errno != EAGAIN) input->has_ended = 1;
}

/* Moves at most one record from the plugin to the client. */
static inline void kw_connection_relay_output_(const kw_connection *connection, kw_relay_buffer_ *output) {
  const kw_openssl *const ssl = &connection->port->openssl;
  output->network_events = output->local_events = 0;
  if (output->end == 0) {
    const ssize_t count = recv(connection->relay_socket, output->bytes, sizeof output->bytes, MSG_DONTWAIT);
    if (count <= 0) {
      output->has_ended = count == 0 || errno != EAGAIN;
      output->local_events = POLLIN;
      if (output->has_ended) ssl->p_SSL_shutdown(connection->session);
      return;
    }
    output->end = (int)count;
  }
  ssl->p_ERR_clear_error();
  const int result = ssl->p_SSL_write(connection->session, output->bytes, output->end);
  if (result > 0) {
    output->end = 0;
  } else {
    output->network_events = kw_connection_awaited_event_(connection, result);
    output->has_ended = output->network_events == 0;
  }
}

static inline void *kw_connection_relay_(void *self) {
  kw_connection *const connection = (kw_connection *)self;
  kw_relay_buffer_ input = {{0}, 0, 0, 0, 0, 0}, output = {{0}, 0, 0, 0, 0, 0};
  for (uint64_t check_at_ms = 0;;) {
    const uint64_t now_ms = kw_port_now_ms_(connection->port);
    if (now_ms >= check_at_ms) {
      if (!kw_connection_check_(connection)) break;
      check_at_ms = now_ms + KW_PORT_CHECK_INTERVAL_MS;
    }
    kw_connection_relay_input_(connection, &input);
    kw_connection_relay_output_(connection, &output);
    if (output.has_ended) break;
    if (!input.has_ended && (input.network_events | input.local_events) == 0) continue;
    if ((output.network_events | output.local_events) == 0) continue;
    const short local_events = (short)(input.local_events | output.local_events);
    struct pollfd ready[] = {{connection->network, (short)(input.network_events | output.network_events), 0},
                             {local_events == 0 ? -1 : connection->relay_socket, local_events, 0}};
    poll(ready, 2, (int)(check_at_ms - now_ms));
    if ((ready[0].revents & (POLLHUP | POLLERR)) != 0) break;
  }
  pthread_mutex_lock(&connection->port->mutex);
  kw_connection_close_locked_(connection);
  pthread_mutex_unlock(&connection->port->mutex);
  shutdown(connection->relay_socket, SHUT_RDWR);
  return NULL;
}

/* ---- the interface ------------------------------------------------------------------------------- */

/* [control] Makes a port for plain text. kw_port_destroy() must follow, even after an error. */
static inline void kw_port_init(kw_port *port, const kw_host *host) {
  memset(port, 0, sizeof *port);
  port->host = host;
  pthread_mutex_init(&port->mutex, NULL);
  pthread_mutex_init(&port->tls_mutex, NULL);
}

/* [control] Makes the port serve only TLS, if the member has a certificate for clients. */
static inline int32_t kw_port_enable_tls(kw_port *port, kw_error *error) {
  const kw_identity *const identity = (const kw_identity *)port->host->get(port->host, KW_IDENTITY);
  port->clock = (const kw_clock *)port->host->get(port->host, KW_CLOCK);
  if (identity == NULL || port->clock == NULL) {
    return kw_fail(error, KW_FAILED_PRECONDITION,
                   "cannot serve TLS: the plugin must list KW_IDENTITY and KW_CLOCK in `needs`");
  }
  kw_tls *material = NULL;
  const int32_t code = identity->tls(port->host, "client-server", &material, error);
  if (code != KW_OK || material == NULL) return code;
  port->identity = identity;
  port->generation = material->generation;
  const int is_loaded = kw_openssl_load(&port->openssl);
  if (is_loaded) port->context = kw_openssl_new_context(&port->openssl, material);
  material->release(material);
  if (!is_loaded) {
    return kw_fail(error, KW_FAILED_PRECONDITION,
                   "cannot serve TLS: libssl.so.3 cannot be loaded. Install the system's OpenSSL package");
  }
  const char *const reason = kw_openssl_take_error(&port->openssl);
  if (port->context != NULL) return KW_OK;
  char text[200];
  snprintf(text, sizeof text,
           "cannot serve TLS: the system's OpenSSL rejects the member's TLS files or ciphers: %s",
           reason != NULL ? reason : "no detail");
  return kw_fail(error, KW_INVALID_ARGUMENT, text);
}

/* [control] Lets the host count and close the port's connections, if the plugin needs KW_CONNECTIONS. */
static inline void kw_port_attach(kw_port *port) {
  const kw_connection_source source = {sizeof source, 0, port, kw_port_list_, kw_port_close_};
  port->source = source;
  port->service = (const kw_connections *)port->host->get(port->host, KW_CONNECTIONS);
  if (port->service != NULL) port->service->attach(port->host, &port->source);
}

/* [control] All connections must have finished. */
static inline void kw_port_destroy(kw_port *port) {
  if (port->service != NULL) port->service->detach(port->host, &port->source);
  if (port->context != NULL) port->openssl.p_SSL_CTX_free(port->context);
  pthread_mutex_destroy(&port->mutex);
  pthread_mutex_destroy(&port->tls_mutex);
}

/* Sets the user by which `keywayctl top` and `keywayctl disconnect` know the connection. `name` is that of a kw_caller. */
static inline void kw_connection_set_user(kw_connection *connection, kw_slice name) {
  const size_t length = name.len < sizeof connection->user ? name.len : sizeof connection->user - 1;
  pthread_mutex_lock(&connection->port->mutex);
  if (length != 0) memcpy(connection->user, name.ptr, length);
  connection->user[length] = '\0';
  pthread_mutex_unlock(&connection->port->mutex);
}

static inline int kw_connection_start_tls_(kw_connection *connection) {
  if (!kw_connection_new_session_(connection))
    return kw_connection_refuse_(connection, "the member's TLS material cannot be used");
  if (!kw_connection_shake_hands_(connection)) return 0;
  if (!kw_openssl_read_certificates(&connection->port->openssl, connection->session,
                                    &connection->certificates))
    return kw_connection_refuse_(connection, "the certificate cannot be read");
  if (connection->certificates.bytes != 0) {
    kw_client client;
    if (!kw_connection_identify_(connection, &client)) return 0;
    memcpy(connection->name, client.name, client.len);
    if (client.len != 0) connection->caller.kind = client.kind;
    connection->caller.name.ptr = (const uint8_t *)connection->name;
    connection->caller.name.len = client.len;
    kw_connection_set_user(connection, connection->caller.name);
  }
  int pair[2];
  if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) == 0) {
    connection->socket = pair[0];
    connection->relay_socket = pair[1];
    connection->has_relay = pair[1] < kw_client_descriptors_max() &&
                            pthread_create(&connection->relay, NULL, kw_connection_relay_, connection) == 0;
  }
  return connection->has_relay || kw_connection_refuse_(connection, "no file descriptor or thread is left");
}

/* Runs the TLS handshake on an accepted socket, and returns whether the client may be served. It blocks, so call it on the
 * client's thread. kw_connection_finish() must follow in either case, and `connection` must not move until then.
 *
 * The caller still owns `network`, and ends the connection by shutting it down. `address` is as in kw_caller. `on_close`
 * may be NULL. It runs once on any thread if the port closes the connection, and must neither block nor call the port. */
static inline int kw_connection_open(kw_connection *connection, kw_port *port, int network,
                                     const char *address, void (*on_close)(void *context), void *context) {
  memset(connection, 0, sizeof *connection);
  snprintf(connection->address, sizeof connection->address, "%s", address);
  connection->socket = connection->network = network;
  connection->caller.kind = KW_CALLER_ANONYMOUS;
  connection->caller.address = kw_port_slice_(connection->address);
  connection->port = port;
  connection->on_close = on_close;
  connection->context = context;
  pthread_mutex_lock(&port->mutex);
  connection->next = port->first;
  if (port->first != NULL) port->first->previous = connection;
  port->first = connection;
  pthread_mutex_unlock(&port->mutex);
  return port->identity == NULL || kw_connection_start_tls_(connection);
}

/* Sends the remaining output, and shuts the connection down. */
static inline void kw_connection_finish(kw_connection *connection) {
  kw_port *const port = connection->port;
  shutdown(connection->socket, SHUT_RDWR);
  if (connection->has_relay) pthread_join(connection->relay, NULL);
  pthread_mutex_lock(&port->mutex);
  *(connection->previous != NULL ? &connection->previous->next : &port->first) = connection->next;
  if (connection->next != NULL) connection->next->previous = connection->previous;
  pthread_mutex_unlock(&port->mutex);
  if (connection->socket != connection->network) {
    shutdown(connection->network, SHUT_RDWR);
    close(connection->socket);
    close(connection->relay_socket);
  }
  if (connection->session != NULL) port->openssl.p_SSL_free(connection->session);
  free(connection->certificates.der);
}

/* NOLINTEND(modernize-*,google-readability-casting) */
#endif /* KEYWAY_CLIENT_PORT_H */
