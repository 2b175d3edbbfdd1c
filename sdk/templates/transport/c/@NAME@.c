/* SPDX-License-Identifier: Apache-2.0
 *
 * @NAME@: an unencrypted TCP transport between members. Each member opens a connection to every peer for
 * sending, and receives on the connections that its peers opened. Each connection has a thread.
 *
 *     handshake   struct hello and the cluster token; acknowledged with one byte
 *     frame       struct frame_head and the payload; a ping is acknowledged with one byte
 *
 * keyway/transport.h defines each function and its thread.
 *
 * The transport ignores the member's peer certificates. Data and the cluster token cross the network in clear text,
 * and anyone who knows that token can act as a member. All members of a cluster need the same transport. */
#define _GNU_SOURCE /* For accept4(). */
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

#include "keyway/crc32c.h"
#include "keyway/entry.h"
#include "keyway/error.h"
#include "keyway/host.h"
#include "keyway/transport.h"

enum {
  FRAME_BYTES_MAX = 64 << 20,
  QUEUE_BYTES_MAX = 64 << 20,
  TOKEN_BYTES_MAX = 4096,
  LISTENERS_MAX = 8,
  ADDRESSES_MAX = 4,
  READERS_MAX = 64,
  RETRY_MS = 100,
  LOST_MS = 10000, /* Time after which a peer that acknowledges nothing is disconnected. */
  PING = 2         /* A lane number that no real lane has. */
};
/* Timeouts for the handshake and for everything else. */
static const struct timeval PATIENCE = {1, 0}, FOREVER = {0, 0};

struct hello {
  uint64_t from, token_bytes;
};
struct frame_head {
  uint32_t crc32c, lane;
  uint64_t from, bytes;
};
struct frame {
  struct frame *next;
  struct frame_head head;
  uint8_t data[];
};
struct queue {
  struct frame *first, **end;
};

/* A peer and the outbound connection to it. */
struct peer {
  struct peer *next;
  struct transport *transport;
  uint64_t id;
  struct sockaddr_in addresses[ADDRESSES_MAX];
  size_t address_count;
  int wake;
  atomic_int is_over;
  pthread_t thread;
  pthread_mutex_t mutex; /* Guards the fields below. */
  int socket, is_connected, is_doubted;
  struct queue queues[2]; /* One for each lane. */
  uint64_t queued_bytes;
  kw_transport_stats stats;
};

/* An inbound connection from a peer. */
struct reader {
  struct transport *transport;
  pthread_t thread;
  int socket, has_thread;
  atomic_int is_over;
};

struct transport {
  kw_plugin plugin; /* Must be first, so that the pointers can be cast. */
  const kw_host *host;
  atomic_uint_fast64_t self_id;
  char token[TOKEN_BYTES_MAX];
  const kw_transport_sink *sink;
  struct pollfd listeners[LISTENERS_MAX + 1]; /* stop() uses the last one. */
  size_t listener_count;
  int has_acceptor;
  pthread_t acceptor;
  struct reader readers[READERS_MAX]; /* Owned by the acceptor thread while it runs. */
  pthread_mutex_t sink_mutex; /* Serializes the calls to the sink from the reader and writer threads. */
  pthread_mutex_t mutex;      /* Guards the fields below. */
  struct peer *peers, *retired;
};

static struct transport *transport_of(kw_plugin *plugin) { return (struct transport *)plugin; }

/* ---- addresses and sockets ----------------------------------------------------------------------- */

/* Parses http://ADDRESS:PORT or tcp://ADDRESS:PORT with an IPv4 address. Host names and TLS are not
 * supported. */
static int parse_url(const char *url, struct sockaddr_in *out) {
  char host[64], more;
  unsigned port;
  memset(out, 0, sizeof *out);
  out->sin_family = AF_INET;
  if (sscanf(url, "http://%63[0-9.]:%u%c", host, &port, &more) != 2 &&
      sscanf(url, "tcp://%63[0-9.]:%u%c", host, &port, &more) != 2) {
    return 0;
  }
  out->sin_port = htons((uint16_t)port);
  return port > 0 && port < 65536 && inet_pton(AF_INET, host, &out->sin_addr) == 1;
}
static int32_t fail_url(kw_error *error, int32_t code, const char *url, const char *what) {
  char text[sizeof error->text];
  snprintf(text, sizeof text, "URL \"%.128s\": %s", url, what);
  return kw_fail(error, code, text);
}
static const char BAD_URL[] = "this transport needs http://ADDRESS:PORT, with an IPv4 address";

static int send_all(int socket, const void *bytes, size_t count) {
  const char *from = bytes;
  while (count != 0) {
    const ssize_t sent = send(socket, from, count, MSG_NOSIGNAL);
    if (sent <= 0) return 0;
    from += sent;
    count -= (size_t)sent;
  }
  return 1;
}
static int receive_all(int socket, void *out, size_t count) {
  return count == 0 || recv(socket, out, count, MSG_WAITALL) == (ssize_t)count;
}

/* ---- outbound connections -------------------------------------------------------------------------- */

static void clear_queues(struct peer *peer) {
  for (size_t i = 0; i < 2; ++i) {
    for (struct frame *frame = peer->queues[i].first, *next; frame != NULL; frame = next) {
      next = frame->next;
      free(frame);
    }
    peer->queues[i] = (struct queue){NULL, &peer->queues[i].first};
  }
  peer->queued_bytes = 0;
}

/* Returns 0 if the queue is full. Without a connection, the frame is dropped. */
static int queue_frame(struct peer *peer, uint64_t from, const kw_frame *given) {
  const uint64_t bytes = given->head.len + given->body.len;
  int is_taken = 1;
  pthread_mutex_lock(&peer->mutex);
  const int can_send = peer->is_connected && bytes <= FRAME_BYTES_MAX;
  struct frame *const frame = can_send ? malloc(sizeof *frame + bytes) : NULL;
  if (frame == NULL) {
    peer->stats.send_failures += 1;
  } else if (peer->queued_bytes != 0 && peer->queued_bytes + bytes > QUEUE_BYTES_MAX) {
    free(frame);
    is_taken = 0;
  } else {
    struct queue *const queue = &peer->queues[given->lane == KW_LANE_BULK ? 1 : 0];
    frame->next = NULL;
    frame->head = (struct frame_head){0, given->lane, from, bytes};
    if (given->head.len != 0) memcpy(frame->data, given->head.ptr, given->head.len);
    if (given->body.len != 0) memcpy(frame->data + given->head.len, given->body.ptr, given->body.len);
    frame->head.crc32c = kw_crc32c(
        kw_crc32c(0, &frame->head.lane, sizeof frame->head - sizeof frame->head.crc32c), frame->data, bytes);
    *queue->end = frame;
    queue->end = &frame->next;
    peer->queued_bytes += bytes;
    eventfd_write(peer->wake, 1);
  }
  pthread_mutex_unlock(&peer->mutex);
  return is_taken;
}

static struct frame *take_frame(struct peer *peer) {
  pthread_mutex_lock(&peer->mutex);
  struct queue *const queue = &peer->queues[peer->queues[0].first != NULL ? 0 : 1];
  struct frame *const frame = peer->is_over ? NULL : queue->first;
  if (frame != NULL) {
    queue->first = frame->next;
    if (queue->first == NULL) queue->end = &queue->first;
    peer->queued_bytes -= frame->head.bytes;
    peer->stats.sent_bytes += sizeof frame->head + frame->head.bytes;
  }
  pthread_mutex_unlock(&peer->mutex);
  return frame;
}

static void report(const struct peer *peer, uint32_t state) {
  const kw_transport_sink *const sink = peer->transport->sink;
  pthread_mutex_lock(&peer->transport->sink_mutex);
  sink->peer_state(sink->self, peer->id, state, (kw_slice){NULL, 0});
  pthread_mutex_unlock(&peer->transport->sink_mutex);
}
static void set_connected(struct peer *peer, int is_connected) {
  pthread_mutex_lock(&peer->mutex);
  peer->is_connected = is_connected;
  peer->is_doubted = 0;
  clear_queues(peer);
  pthread_mutex_unlock(&peer->mutex);
  if (!peer->is_over) report(peer, is_connected ? KW_PEER_UP : KW_PEER_DOWN);
}
static void set_socket(struct peer *peer, int socket) {
  pthread_mutex_lock(&peer->mutex);
  peer->socket = socket;
  pthread_mutex_unlock(&peer->mutex);
}

/* The peer closed its inbound connection, so it counts as down until it answers a ping. */
static void doubt(struct peer *peer) {
  const kw_frame ping = {peer->id, PING, 0, {NULL, 0}, {NULL, 0}};
  pthread_mutex_lock(&peer->mutex);
  const int is_new = peer->is_connected && !peer->is_doubted;
  if (is_new) peer->is_doubted = 1;
  pthread_mutex_unlock(&peer->mutex);
  if (!is_new) return;
  report(peer, KW_PEER_DOWN);
  queue_frame(peer, peer->transport->self_id, &ping);
}
/* The peer sends only acknowledgements here. Returns 0 if it closed the connection. */
static int has_answered(struct peer *peer, int socket) {
  char answers[16];
  if (recv(socket, answers, sizeof answers, MSG_DONTWAIT) <= 0) return 0;
  pthread_mutex_lock(&peer->mutex);
  const int was_doubted = peer->is_doubted;
  peer->is_doubted = 0;
  pthread_mutex_unlock(&peer->mutex);
  if (was_doubted) report(peer, KW_PEER_UP);
  return 1;
}

static int greet(const struct peer *peer, int socket, const struct sockaddr_in *address) {
  const struct hello hello = {peer->transport->self_id, strlen(peer->transport->token)};
  const int on = 1, lost_ms = LOST_MS;
  char answer;
  setsockopt(socket, SOL_SOCKET, SO_SNDTIMEO, &PATIENCE, sizeof PATIENCE);
  setsockopt(socket, SOL_SOCKET, SO_RCVTIMEO, &PATIENCE, sizeof PATIENCE);
  setsockopt(socket, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  setsockopt(socket, IPPROTO_TCP, TCP_USER_TIMEOUT, &lost_ms, sizeof lost_ms);
  return connect(socket, (const struct sockaddr *)address, sizeof *address) == 0 &&
         send_all(socket, &hello, sizeof hello) &&
         send_all(socket, peer->transport->token, hello.token_bytes) && receive_all(socket, &answer, 1);
}

static void write_frames(struct peer *peer, int socket) {
  struct pollfd ready[] = {{peer->wake, POLLIN, 0}, {socket, POLLIN, 0}};
  int is_sound = 1;
  setsockopt(socket, SOL_SOCKET, SO_SNDTIMEO, &FOREVER, sizeof FOREVER);
  while (is_sound && !peer->is_over && (ready[1].revents == 0 || has_answered(peer, socket))) {
    struct frame *frame;
    eventfd_t ignored;
    eventfd_read(peer->wake, &ignored);
    while (is_sound && (frame = take_frame(peer)) != NULL) {
      is_sound = send_all(socket, &frame->head, sizeof frame->head) &&
                 send_all(socket, frame->data, frame->head.bytes);
      free(frame);
    }
    if (is_sound && !peer->is_over) poll(ready, 2, -1);
  }
}

static void *run_peer(void *self) {
  struct peer *const peer = self;
  while (!peer->is_over) {
    for (size_t i = 0; i < peer->address_count && !peer->is_over; ++i) {
      const int socket_of_it = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
      set_socket(peer, socket_of_it);
      if (greet(peer, socket_of_it, &peer->addresses[i])) {
        set_connected(peer, 1);
        write_frames(peer, socket_of_it);
        set_connected(peer, 0);
      }
      set_socket(peer, -1);
      close(socket_of_it);
    }
    struct pollfd ready = {peer->wake, POLLIN, 0};
    if (!peer->is_over) poll(&ready, 1, RETRY_MS);
  }
  return NULL;
}

static struct peer *new_peer(struct transport *transport, uint64_t id, const struct sockaddr_in *addresses,
                             size_t count) {
  struct peer *const made = calloc(1, sizeof *made);
  if (made == NULL) return NULL;
  made->transport = transport;
  made->id = id;
  memcpy(made->addresses, addresses, count * sizeof *addresses);
  made->address_count = count;
  made->socket = -1;
  made->wake = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
  pthread_mutex_init(&made->mutex, NULL);
  clear_queues(made);
  if (pthread_create(&made->thread, NULL, run_peer, made) == 0) return made;
  close(made->wake);
  free(made);
  return NULL;
}
static void end_peer(struct peer *peer) {
  peer->is_over = 1;
  eventfd_write(peer->wake, 1);
  pthread_mutex_lock(&peer->mutex);
  if (peer->socket >= 0) shutdown(peer->socket, SHUT_RDWR);
  pthread_mutex_unlock(&peer->mutex);
}
static void delete_peers(struct peer *peer) {
  for (struct peer *next; peer != NULL; peer = next) {
    next = peer->next;
    pthread_join(peer->thread, NULL);
    clear_queues(peer);
    pthread_mutex_destroy(&peer->mutex);
    close(peer->wake);
    free(peer);
  }
}

/* The caller holds the mutex. */
static struct peer *find_peer(struct transport *transport, uint64_t id) {
  struct peer *peer = transport->peers;
  while (peer != NULL && peer->id != id) peer = peer->next;
  return peer;
}

/* ---- inbound connections --------------------------------------------------------------------------- */

static void count_received(struct transport *transport, uint64_t from, uint64_t bytes) {
  pthread_mutex_lock(&transport->mutex);
  struct peer *const peer = find_peer(transport, from);
  if (peer != NULL) {
    pthread_mutex_lock(&peer->mutex);
    peer->stats.received_bytes += bytes;
    pthread_mutex_unlock(&peer->mutex);
  }
  pthread_mutex_unlock(&transport->mutex);
}
static void read_frames(struct transport *transport, int socket, uint64_t *from) {
  struct frame_head head;
  while (receive_all(socket, &head, sizeof head) && head.bytes <= FRAME_BYTES_MAX) {
    uint8_t *const data = malloc(head.bytes + 1);
    const uint32_t crc = kw_crc32c(0, &head.lane, sizeof head - sizeof head.crc32c);
    const int is_whole = data != NULL && receive_all(socket, data, head.bytes) &&
                         kw_crc32c(crc, data, head.bytes) == head.crc32c;
    if (is_whole && head.lane == PING) {
      send_all(socket, "+", 1);
    } else if (is_whole) {
      const kw_frame frame = {head.from, head.lane, 0, {data, head.bytes}, {NULL, 0}};
      count_received(transport, head.from, sizeof head + head.bytes);
      pthread_mutex_lock(&transport->sink_mutex);
      transport->sink->frames(transport->sink->self, &frame, 1);
      pthread_mutex_unlock(&transport->sink_mutex);
    }
    free(data);
    if (!is_whole) return;
    *from = head.from;
  }
}

static void read_connection(struct transport *transport, int socket) {
  char token[TOKEN_BYTES_MAX];
  struct hello hello;
  setsockopt(socket, SOL_SOCKET, SO_RCVTIMEO, &PATIENCE, sizeof PATIENCE);
  if (!receive_all(socket, &hello, sizeof hello) || hello.token_bytes > sizeof token ||
      !receive_all(socket, token, hello.token_bytes)) {
    return;
  }
  if (hello.token_bytes != strlen(transport->token) ||
      memcmp(token, transport->token, hello.token_bytes) != 0) {
    const kw_log *const log = transport->host->get(transport->host, KW_LOG);
    const kw_field reason = {"reason", {(const uint8_t *)"another cluster token", 21}};
    log->write(transport->host, KW_LOG_WARN, "peer_refused", &reason, 1);
    return;
  }
  setsockopt(socket, SOL_SOCKET, SO_RCVTIMEO, &FOREVER, sizeof FOREVER);
  if (send_all(socket, "+", 1)) read_frames(transport, socket, &hello.from);
  pthread_mutex_lock(&transport->mutex);
  struct peer *const peer = find_peer(transport, hello.from);
  if (peer != NULL) doubt(peer);
  pthread_mutex_unlock(&transport->mutex);
}
static void *run_reader(void *self) {
  struct reader *const reader = self;
  read_connection(reader->transport, reader->socket);
  shutdown(reader->socket, SHUT_RDWR);
  reader->is_over = 1;
  return NULL;
}
static void join_reader(struct reader *reader) {
  if (!reader->has_thread) return;
  pthread_join(reader->thread, NULL);
  close(reader->socket);
  reader->has_thread = reader->is_over = 0;
}

static void take_connection(struct transport *transport, int socket) {
  struct reader *place = NULL;
  for (size_t i = 0; place == NULL && i < READERS_MAX; ++i) {
    struct reader *const reader = &transport->readers[i];
    if (!reader->has_thread || reader->is_over) place = reader;
  }
  if (place != NULL) {
    join_reader(place);
    place->transport = transport;
    place->socket = socket;
    place->has_thread = pthread_create(&place->thread, NULL, run_reader, place) == 0;
  }
  if (place == NULL || !place->has_thread) close(socket);
}
static void *accept_all(void *self) {
  struct transport *const transport = self;
  const size_t count = transport->listener_count;
  while (poll(transport->listeners, count + 1, -1) < 0 || transport->listeners[count].revents == 0) {
    for (size_t i = 0; i < count; ++i) {
      if (transport->listeners[i].revents == 0) continue;
      const int socket = accept4(transport->listeners[i].fd, NULL, NULL, SOCK_CLOEXEC);
      if (socket >= 0) take_connection(transport, socket);
      if (socket < 0 && errno == EMFILE) usleep(10000);
    }
  }
  return NULL;
}

/* ---- keyway.transport/1 -------------------------------------------------------------------------- */

static int32_t listen_at(kw_plugin *plugin, uint64_t self_id, const char *cluster_token,
                         const char *const *urls, size_t url_count, const kw_transport_sink *sink,
                         kw_error *error) {
  struct transport *const transport = transport_of(plugin);
  const int on = 1;
  transport->self_id = self_id;
  transport->sink = sink;
  snprintf(transport->token, sizeof transport->token, "%s", cluster_token);
  for (size_t i = 0; i < url_count && i < LISTENERS_MAX; ++i) {
    struct sockaddr_in address;
    if (!parse_url(urls[i], &address)) return fail_url(error, KW_INVALID_ARGUMENT, urls[i], BAD_URL);
    const int listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    transport->listeners[transport->listener_count++] =
        (struct pollfd){listener, POLLIN, 0}; /* stop() is closing the listener. */
    setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    if (bind(listener, (const struct sockaddr *)&address, sizeof address) != 0 ||
        listen(listener, 128) != 0) {
      return fail_url(error, KW_UNAVAILABLE, urls[i], strerror(errno));
    }
  }
  transport->listeners[transport->listener_count] = (struct pollfd){eventfd(0, EFD_CLOEXEC), POLLIN, 0};
  transport->has_acceptor = pthread_create(&transport->acceptor, NULL, accept_all, transport) == 0;
  return transport->has_acceptor ? KW_OK : kw_fail(error, KW_RESOURCE_EXHAUSTED, "cannot start a thread");
}

static int32_t set_peers(kw_plugin *plugin, uint64_t self_id, const kw_peer *peers, size_t peer_count,
                         kw_error *error) {
  struct transport *const transport = transport_of(plugin);
  struct peer *next = NULL;
  int32_t code = KW_OK;
  pthread_mutex_lock(&transport->mutex);
  transport->self_id = self_id;
  for (size_t i = 0; i < peer_count; ++i) {
    struct sockaddr_in addresses[ADDRESSES_MAX];
    size_t count = 0;
    for (size_t j = 0; j < peers[i].url_count && count < ADDRESSES_MAX; ++j) {
      const int is_url = parse_url(peers[i].urls[j], &addresses[count]);
      if (!is_url && code == KW_OK) code = fail_url(error, KW_INVALID_ARGUMENT, peers[i].urls[j], BAD_URL);
      count += (size_t)is_url;
    }
    if (peers[i].id == 0 || count == 0) continue;
    struct peer **place = &transport->peers, *peer;
    while ((peer = *place) != NULL &&
           (peer->id != peers[i].id || peer->address_count != count ||
            memcmp(peer->addresses, addresses, count * sizeof addresses[0]) != 0)) {
      place = &peer->next;
    }
    if (peer != NULL) *place = peer->next; /* This peer is kept. */
    if (peer == NULL) peer = new_peer(transport, peers[i].id, addresses, count);
    if (peer == NULL) continue;
    peer->next = next;
    next = peer;
  }
  struct peer **end = &transport->peers;
  for (; *end != NULL; end = &(*end)->next) end_peer(*end);
  *end = transport->retired; /* Their threads may take time to exit, and the core thread must not block. */
  transport->retired = transport->peers;
  transport->peers = next;
  pthread_mutex_unlock(&transport->mutex);
  return code;
}

static size_t send_frames(kw_plugin *plugin, const kw_frame *frames, size_t frame_count) {
  struct transport *const transport = transport_of(plugin);
  size_t taken = 0;
  pthread_mutex_lock(&transport->mutex);
  for (; taken < frame_count; ++taken) {
    struct peer *const peer = find_peer(transport, frames[taken].peer);
    if (peer != NULL && !queue_frame(peer, transport->self_id, &frames[taken])) break;
  }
  pthread_mutex_unlock(&transport->mutex);
  return taken;
}
static int32_t stats(kw_plugin *plugin, uint64_t id, kw_transport_stats *out) {
  struct transport *const transport = transport_of(plugin);
  pthread_mutex_lock(&transport->mutex);
  struct peer *const peer = find_peer(transport, id);
  if (peer != NULL) {
    pthread_mutex_lock(&peer->mutex);
    *out = peer->stats;
    pthread_mutex_unlock(&peer->mutex);
  }
  pthread_mutex_unlock(&transport->mutex);
  return peer != NULL ? KW_OK : KW_NOT_FOUND;
}
static int32_t check_url(kw_plugin *plugin, const char *url, kw_error *error) {
  struct sockaddr_in ignored;
  (void)plugin;
  return parse_url(url, &ignored) ? KW_OK : fail_url(error, KW_INVALID_ARGUMENT, url, BAD_URL);
}

static const kw_transport TABLE = {.size = sizeof(kw_transport),
                                   .frame_bytes_max = FRAME_BYTES_MAX,
                                   .listen = listen_at,
                                   .set_peers = set_peers,
                                   .send = send_frames,
                                   .stats = stats,
                                   .check_url = check_url};

/* ---- the plugin ---------------------------------------------------------------------------------- */

static int32_t start(kw_plugin *plugin, kw_error *error) { return (void)plugin, (void)error, KW_OK; }
static void stop(kw_plugin *plugin) {
  struct transport *const transport = transport_of(plugin);
  if (transport->has_acceptor) {
    eventfd_write(transport->listeners[transport->listener_count].fd, 1);
    pthread_join(transport->acceptor, NULL);
    close(transport->listeners[transport->listener_count].fd);
  }
  for (size_t i = 0; i < READERS_MAX; ++i) {
    if (transport->readers[i].has_thread) shutdown(transport->readers[i].socket, SHUT_RDWR);
  }
  for (size_t i = 0; i < READERS_MAX; ++i) join_reader(&transport->readers[i]);
  for (size_t i = 0; i < transport->listener_count; ++i) close(transport->listeners[i].fd);
  for (struct peer *peer = transport->peers; peer != NULL; peer = peer->next) end_peer(peer);
  delete_peers(transport->peers);
  delete_peers(transport->retired);
}
static void destroy(kw_plugin *plugin) {
  pthread_mutex_destroy(&transport_of(plugin)->mutex);
  pthread_mutex_destroy(&transport_of(plugin)->sink_mutex);
  free(plugin);
}
static const void *interface_of(kw_plugin *plugin, const char *interface_id) {
  (void)plugin;
  return strcmp(interface_id, KW_TRANSPORT) == 0 ? &TABLE : NULL;
}

static int32_t create(const kw_host *host, const kw_config_item *items, size_t item_count, kw_plugin **out,
                      kw_error *error) {
  (void)items, (void)item_count;
  struct transport *const made = calloc(1, sizeof *made);
  if (made == NULL) return kw_fail(error, KW_RESOURCE_EXHAUSTED, "create: out of memory");
  made->plugin = (kw_plugin){sizeof(kw_plugin), 0, made, start, stop, destroy, interface_of};
  made->host = host;
  pthread_mutex_init(&made->mutex, NULL);
  pthread_mutex_init(&made->sink_mutex, NULL);
  *out = &made->plugin;
  return KW_OK;
}

KW_PLUGIN(PLUGIN_ID, "@NAME@", "0.1.0", "Apache-2.0", "alpha", (KW_TRANSPORT), (KW_LOG), .create = create)
