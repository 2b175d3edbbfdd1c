/* SPDX-License-Identifier: Apache-2.0
 *
 * A plugin of any kind that fails on request. INTERFACE and VERSION are defined by the build, and these variables of the
 * environment select the failure:
 *
 *   FAULT       crash, overflow, abort, damage, exit, quick_exit, pthread_exit, spin or hang
 *   FAULT_SITE  table (any function of the interface), load, start, thread, done, deliver, timer or completion
 *   FAULT_FILE  if it is set, the plugin works unless this file exists
 *
 * With LOSES_COMPLETIONS, the build makes an authenticator or a policy that never completes a call. */
#define _GNU_SOURCE
#define KW_PLUGIN_ABI_MINOR 5
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "keyway/descriptor.h"
#include "keyway/entry.h"

static int is_set(const char* variable, const char* value) {
  const char* const given = getenv(variable);
  return given != NULL && strcmp(given, value) == 0;
}

static int is_armed(void) {
  const char* const file = getenv("FAULT_FILE");
  return file == NULL || access(file, F_OK) == 0;
}

/* NOLINTNEXTLINE(misc-no-recursion) */
static int descend(volatile int depth) { return depth < 0 ? 0 : descend(depth + 1) + depth; }

#ifdef HAS_HELPER
void call_helper(void);
#endif

void FailAt(const char* site) {
  static int* volatile missing;
#ifdef HAS_HELPER
  call_helper();
#endif
  if (!is_set("FAULT_SITE", site) || !is_armed()) return;
  if (is_set("FAULT", "crash")) *missing = 1;
  if (is_set("FAULT", "overflow")) descend(0);
  if (is_set("FAULT", "abort")) abort();
  if (is_set("FAULT", "damage")) {
    /* The C library aborts while it holds the heap's lock, so the report blocks. */
    static volatile size_t block_bytes = 5000;
    char* volatile block = malloc(block_bytes);
    memset(block, 'x', block_bytes + 16);
    free(block);
  }
  if (is_set("FAULT", "exit")) exit(0);
  if (is_set("FAULT", "quick_exit")) quick_exit(0);
  while (is_set("FAULT", "spin") && is_armed()) {
    for (volatile int i = 0; i < 1000000; ++i) continue;
  }
  if (is_set("FAULT", "pthread_exit")) pthread_exit(NULL);
  while (is_armed()) usleep(50000);
}

/* This function stands in for all that need no result, and ignores its arguments. */
static int64_t call(void) {
  FailAt("table");
  return KW_OK;
}
#define CALL ((void*)call)

static int32_t recover(kw_plugin* plugin, kw_hard_state* state, kw_log_bounds* bounds, kw_error* error) {
  *state = (kw_hard_state){0};
  *bounds = (kw_log_bounds){.first = 1};
  return (int32_t)call();
}

static int32_t never_complete(void) { return KW_PENDING; }
#ifdef LOSES_COMPLETIONS
#define DECIDE ((void*)never_complete)
#else
#define DECIDE CALL
#endif

static size_t observe(kw_plugin* plugin, const kw_observed* const* requests, size_t count) {
  call();
  return count;
}

static const void* get(kw_plugin* plugin, const char* id) {
  static const kw_kv_store store = {sizeof store, 0,    511,  0,    8 << 20, CALL, CALL,
                                    CALL,         CALL, CALL, CALL, CALL,    CALL, CALL};
  static const kw_log_store log = {sizeof log, 0, recover, (void*)never_complete, CALL, CALL, CALL};
  static const kw_transport transport = {sizeof transport, 0, 8 << 20, CALL, CALL, CALL, CALL};
  static const kw_authenticator authenticator = {.size = sizeof authenticator,
                                                 .caps = KW_AUTH_CHAINS | KW_KNOWS(KW_EVIDENCE_TOKEN),
                                                 .authenticate = DECIDE,
                                                 .issue_token = CALL};
  static const kw_observer metrics = {sizeof metrics, 0, CALL};
  static const kw_request_observer observer = {sizeof observer, 0, observe};
  static const kw_http_handler handler = {.size = sizeof handler, .mount_path = "/faulty/", .handle = CALL};
  static const kw_admission admission = {.size = sizeof admission, .admit = CALL, .charge = (void*)getpid};
  static const kw_admission policy = {.size = sizeof policy, .authorize = DECIDE};
  static const kw_recorder recorder = {sizeof recorder, 0, CALL, CALL, CALL, CALL};
  if (strcmp(id, KW_KV_STORE) == 0) return &store;
  if (strcmp(id, KW_LOG_STORE) == 0) return &log;
  if (strcmp(id, KW_TRANSPORT) == 0) return &transport;
  if (strcmp(id, KW_AUTHENTICATOR) == 0) return &authenticator;
  if (strcmp(id, KW_OBSERVER) == 0) return &metrics;
  if (strcmp(id, KW_REQUEST_OBSERVER) == 0) return &observer;
  if (strcmp(id, KW_HTTP_HANDLER) == 0) return &handler;
  if (strcmp(id, KW_ADMISSION) == 0) return getenv("FAULT_IN_POLICY") == NULL ? &admission : &policy;
  return strcmp(id, KW_RECORDER) == 0 ? &recorder : NULL;
}

static void* run_thread(void* site) {
  pthread_setname_np(pthread_self(), "worker");
  FailAt(site);
  return NULL;
}

/* Many libraries start their threads with all signals blocked, and Linux would then run no handler for a crash. */
static void run_on_thread(const char* site) {
  pthread_t thread;
  sigset_t all;
  sigset_t previous;
  sigfillset(&all);
  pthread_sigmask(SIG_SETMASK, &all, &previous);
  const int error = pthread_create(&thread, NULL, run_thread, (void*)site);
  pthread_sigmask(SIG_SETMASK, &previous, NULL);
  if (error == 0) pthread_join(thread, NULL);
}

/* A language's runtime starts threads while its library loads. */
__attribute__((constructor)) static void load(void) {
  FailAt("load");
  run_on_thread("runtime");
}

static void fail_in_done(void) { FailAt("done"); }
static void fail_in_deliver(void) { FailAt("deliver"); }
static void fail_in_timer(void) { FailAt("timer"); }

static int32_t start(kw_plugin* plugin, kw_error* error) {
  static kw_request request = {.size = sizeof request,
                               .kind = KW_REQ_STATUS,
                               .caller.kind = KW_CALLER_ANONYMOUS,
                               .done = (void*)fail_in_done};
  static kw_completion timer = {.done = (void*)fail_in_timer};
  static const kw_watch_sink sink = {.deliver = (void*)fail_in_deliver};
  const kw_watch watch = {.size = sizeof watch,
                          .caller.kind = KW_CALLER_ANONYMOUS,
                          .key = {(const uint8_t*)"k", 1},
                          .credit_bytes = 4096,
                          .sink = &sink};
  const kw_host* const host = plugin->self;
  const kw_kernel* const kernel = host->get(host, KW_KERNEL);
  const kw_clock* const clock = host->get(host, KW_CLOCK);
  FailAt("start");
  run_on_thread("thread");
  if (is_set("FAULT_SITE", "done")) kernel->submit(host, (kw_request* const[]){&request}, 1);
  if (is_set("FAULT_SITE", "deliver")) kernel->watch_open(host, &watch);
  if (is_set("FAULT_SITE", "timer")) clock->after(host, 1, &timer);
  return KW_OK;
}

static void stop(kw_plugin* plugin) {}
static void destroy(kw_plugin* plugin) { free(plugin); }

static int32_t create(const kw_host* host, const kw_config_item* items, size_t count, kw_plugin** out,
                      kw_error* error) {
  *out = malloc(sizeof **out);
  if (*out == NULL) return KW_RESOURCE_EXHAUSTED;
  **out = (kw_plugin){sizeof **out, 0, (void*)host, start, stop, destroy, get};
  return KW_OK;
}

#ifndef INTERFACE
#define INTERFACE KW_ADMISSION
#define VERSION "1.0.0"
#endif
#ifdef USES_KERNEL
KW_PLUGIN(faulty, "faulty", VERSION, "Apache-2.0", "alpha", (INTERFACE), (KW_CLOCK, KW_KERNEL),
          .create = create)
#else
KW_PLUGIN(faulty, "faulty", VERSION, "Apache-2.0", "alpha", (INTERFACE), (KW_CLOCK), .create = create)
#endif
