// SPDX-License-Identifier: Apache-2.0
//
// The rules that verdicts name, each with what it means. Whoever condemns for a rule that does not stand here does not
// compile. sdk/RULES.md is made of this table: after a change run the test with KEYWAY_WRITE=1 in the environment.
#pragma once

#include <string_view>

namespace keyway::check {

// From which [check] level on a breach is found.
enum class Found : unsigned char { kAlways, kCheap, kFull };

struct RuleText {
  const char* name;
  const char* holds_in;  // Interfaces and services; rules of one stand together.
  Found found;
  const char* meaning;
  const char* breaks;  // Code, or a short sentence.
  const char* mends;
};

inline constexpr char kEverywhere[] = "Every interface";
inline constexpr char kCompletions[] = "Functions that take a kw_completion";
inline constexpr char kStore[] = "keyway.kv-store/1";
inline constexpr char kLog[] = "keyway.log-store/1";
inline constexpr char kTransport[] = "keyway.transport/1";
inline constexpr char kAuthenticator[] = "keyway.authenticator/1";
inline constexpr char kRequestObserver[] = "keyway.request-observer/1";
inline constexpr char kKernel[] = "keyway.kernel/1";
inline constexpr char kHostKeeps[] = "Guarantees of the host";

inline constexpr RuleText kRules[] = {
    // ---- every interface
    {"no-exception", kEverywhere, Found::kAlways,
     "No exception may escape from a plugin function or from a thread that the plugin started.",
     "`return engine.Write(ops);` in a thunk, where `Write` throws",
     "`return Guard(error, [&] { return engine.Write(ops); });` from `keyway/error.hpp`; in C++, make thunks "
     "`noexcept`"},
    {"no-crash", kEverywhere, Found::kAlways,
     "The plugin must not crash, overflow its stack or call exit(), in a call or on its own threads. It must "
     "not block the signals of a crash. After a crash, the process dumps core.",
     "`view->inner->count` after `view_close` has freed it", "run the plugin's tests under AddressSanitizer"},
    {"code-of-the-enum", kEverywhere, Found::kCheap,
     "A function must return a code from `abi.h`. Only a function that takes a completion may return "
     "KW_PENDING.",
     "`return errno;`", "`return Fail(error, KW_INTERNAL, \"fdatasync: errno \", errno);`"},
    {"error-filled", kEverywhere, Found::kCheap,
     "A function that returns an error must fill the `kw_error` with the same code and a NUL-terminated "
     "text.",
     "`return KW_DATA_LOSS;` with `error` untouched",
     "`return kw_fail(error, KW_DATA_LOSS, \"page 7: checksum\");`"},
    {"result-given", kEverywhere, Found::kCheap,
     "A function that returns KW_OK must set its output parameters.",
     "`view_open` returns KW_OK and leaves `*out` NULL", "set `*out`, or return an error"},
    {"results-keep", kEverywhere, Found::kFull,
     "Data that the plugin returns must not change or move during the lifetime that the header states.",
     "`cursor_next` reuses the previous call's buffer, although the plugin declares KW_KV_CAP_PINNED_CURSOR",
     "keep each call's buffer until the cursor is closed, or drop the capability"},
    {"argument-lifetime", kEverywhere, Found::kFull,
     "An argument must not be used after its lifetime, nor a reply after its release(). The options of "
     "create() are not checked.",
     "`last_key_ = op.key;` in `write`, whose slices are [call]", "`last_key_ = std::string(View(op.key));`"},
    {"within-the-deadline", kEverywhere, Found::kAlways,
     "Calls must return and completions must fire within the deadlines in [check]. [core] and [any] "
     "functions must never block. A slow login fails at the host's deadline instead.",
     "a mutex in `send` that another thread holds during a write to a socket",
     "queue the work for a thread of the plugin, and return"},
    {"no-call-after-stop", kEverywhere, Found::kCheap,
     "After stop() returns, the plugin must not call a service, a sink or done(). Logging, the clock and "
     "metric cells are not checked.",
     "stop() signals a thread to exit, but does not join it", "`thread_.join();` at the end of stop()"},
    {"threads-joined", kEverywhere, Found::kFull,
     "Every thread that the plugin started must have exited when stop() returns.",
     "`std::thread(...).detach();`", "keep the thread, and join it in stop()"},
    // ---- completions
    {"done-fires-once", kCompletions, Found::kCheap,
     "After returning KW_PENDING, the plugin must call done() exactly once.",
     "a timeout calls done(), and the late response calls it again",
     "remove the completion from its table under a lock, and call done() only in the thread that removed it"},
    {"done-or-final-code", kCompletions, Found::kCheap,
     "A function either returns KW_PENDING and calls done(), or returns another code and never calls done().",
     "`completion->done(completion, KW_NOT_FOUND, &error); return KW_NOT_FOUND;`",
     "`return kw_refuse(completion, KW_NOT_FOUND, \"no such user\");`, which returns KW_PENDING"},
    {"done-before-stop", kCompletions, Found::kCheap,
     "stop() must not return before every pending call has completed. At level full, this includes the "
     "requests that the plugin submitted.",
     "stop() clears the queue",
     "in stop(), fail the queued calls with KW_UNAVAILABLE, then wait for the running calls"},
    // ---- kv-store
    {"reads-see-writes", kStore, Found::kFull,
     "A view must show every batch written before it was opened, in full, and no later batch.",
     "`write` returns while a background thread is still applying the batch",
     "return only when the batch is visible"},
    {"pairs-in-order", kStore, Found::kCheap,
     "Across all its calls, a cursor must return keys from [begin, end) in strictly ascending or, if "
     "requested, descending order.",
     "a call repeats the previous call's last key", "resume after that key"},
    {"count-within-capacity", kStore, Found::kCheap,
     "cursor_next must not return more pairs than its capacity.", "`*count = page.size();`",
     "`*count = std::min(capacity, page.size());`"},
    {"sound-slices", "keyway.kv-store/1, keyway.log-store/1", Found::kCheap,
     "A returned slice with a nonzero length must have a pointer. Keys and values must not exceed the "
     "maximum sizes that the plugin declares.",
     "`values[i] = {nullptr, size};` for a value that could not be loaded", "return an error"},
    // ---- log-store
    {"sound-bounds", kLog, Found::kCheap,
     "The bounds of a log must satisfy first >= 1 and last + 1 >= first, and base_term must be set if first "
     "> 1.",
     "`*bounds = {0, 0, 0};` for an empty log", "`*bounds = {1, 0, 0};`"},
    {"completions-in-order", kLog, Found::kCheap,
     "append, truncate_prefix and reset must complete in the order in which they were called.",
     "a pool of threads, each of which syncs and completes",
     "sync on one thread, and complete the synced calls in order"},
    {"refuses-with-unavailable", kLog, Found::kCheap,
     "If try_append would block or fail, it must change nothing and return UNAVAILABLE.",
     "`return KW_RESOURCE_EXHAUSTED;` in `try_append`",
     "`return KW_UNAVAILABLE;`; the host then calls append, which may fail"},
    {"acknowledged-is-readable", kLog, Found::kCheap,
     "An entry must be readable from its completion until it is truncated or overwritten. Level full reads "
     "it immediately, which detects a log that acknowledges before it syncs.",
     "`completion->done(...)`, then `fdatasync`", "`fdatasync`, then `completion->done(...)`"},
    {"entry-unchanged", kLog, Found::kFull,
     "An entry must be read back with the index, term and data that were appended.",
     "the data is truncated to the page size", "verify a checksum, and return DATA_LOSS on a mismatch"},
    {"entries-consecutive", kLog, Found::kCheap,
     "read must return consecutive entries that start at `begin`. Their terms must never decrease.",
     "read begins with the first entry of the file that holds `begin`", "skip the entries before `begin`"},
    {"at-least-one-entry", kLog, Found::kCheap,
     "read must return at least one entry, and none at or after `end`. Only a single entry may exceed "
     "bytes_max.",
     "an empty batch, since the first entry is longer than bytes_max", "always return the first entry"},
    {"reset-drops-all", kLog, Found::kFull, "After reset(), no earlier entry may be readable.",
     "reset() changes the bounds, and read() finds entries by their file",
     "check the bounds in read() first"},
    // ---- transport
    {"taken-within-given", kTransport, Found::kCheap,
     "send must return how many of the given frames it accepted, counted from the first.",
     "`return queued_;`, the length of the queue", "count only the frames of this call"},
    {"sound-frames", kTransport, Found::kCheap,
     "A frame passed to the sink must have a known lane, at most frame_bytes_max bytes and an empty `body`. "
     "A peer state must be a value of the enum.",
     "`head` and `body` are delivered separately, as they were sent", "deliver one buffer in `head`"},
    {"serial-for-one-peer", kTransport, Found::kCheap,
     "Two threads must not call the sink at the same time for the same peer.",
     "two connections to a peer, each with a thread that reads", "hold a per-peer lock during the calls"},
    // ---- authenticator, observers
    {"principal-within-bounds", kAuthenticator, Found::kCheap,
     "A principal's `len` must not exceed the size of `name`.",
     "`out->len = name.size();` without a size check",
     "reject a name that is too long with UNAUTHENTICATED and no_identity"},
    {"external-identity-declared", kAuthenticator, Found::kCheap,
     "Only a plugin with KW_AUTH_EXTERNAL may return an external identity, which needs a name without a zero "
     "byte. "
     "Only an external identity may have groups.",
     "`out->groups->write(...)` without `kw_mark_external(out)`",
     "call it, and add KW_AUTH_EXTERNAL to `caps` and KW_MAPPING_FIELDS to the options"},
    {"external-login-has-session", kAuthenticator, Found::kCheap,
     "A plugin that accepts a password as an external identity must write a session token.",
     "KW_OK for a password with KW_PRINCIPAL_EXTERNAL, and nothing written to `out->session`",
     "implement login() instead, for which the host issues the session"},
    {"credential-within-bounds", kAuthenticator, Found::kCheap,
     "A kw_credential's `len` must not exceed the size of `text`.", "`out->len = token.size();`",
     "return an error if it does not fit"},
    {"sound-material", kAuthenticator, Found::kCheap,
     "A kw_tls must have its `size` and release() set, and a key if it has a certificate chain.",
     "a certificate file, and no key file", "refuse such options in `check` and `start`"},
    {"takes-what-is-offered", kRequestObserver, Found::kCheap,
     "observe must return how many of the given requests it accepted, counted from the first.",
     "`return total_;`", "`return request_count;`"},
    // ---- what a plugin calls
    {"no-call-before-start", "keyway.log/1, and every other service of the host", Found::kCheap,
     "A plugin may look up services in create(), but must not call them before start().",
     "`log->write(host, ...)` in `create`", "keep `host` in `create`, log in `start`"},
    {"called-on-its-thread", "keyway.metrics/1", Found::kCheap,
     "A [control] function of the host, such as histogram(), may be called only from start() or stop(). The "
     "host calls each plugin function on the thread that the function's tag names.",
     "`metrics->histogram(...)` at the first request", "create the histogram in start()"},
    {"sound-request", kKernel, Found::kCheap,
     "A request must have the size of its struct, a known kind and a done() callback. A watch must have a "
     "sink.",
     "`kw_range_request range = {0};` without a size", "`range.req.size = sizeof range;`"},
    {"names-its-caller", kKernel, Found::kCheap,
     "A request or watch must identify its caller: an anonymous client, an external identity from "
     "identify(), "
     "a user with a name of at most 248 "
     "bytes, or the "
     "node.",
     "`caller` left zero", "`request.caller.kind = KW_CALLER_ANONYMOUS;`"},
    {"request-owned-by-kernel", kKernel, Found::kFull,
     "The kernel owns a submitted request until it calls done().",
     "the same struct is submitted again after a timeout", "`kw_cancel(request);`, and wait for its done()"},
    {"released-before-stop", "keyway.kernel/1, keyway.identity/1", Found::kCheap,
     "The plugin must release every kw_tls and record before stop() returns. Level full also checks replies "
     "and deliveries.",
     "an early `return` in done() that forgets the reply", "`reply->release(reply);` on every path"},
    {"released-once", "keyway.kernel/1, keyway.identity/1", Found::kCheap,
     "release() must be called only once. Level full also checks deliveries.",
     "both the queue and the connection release a delivery", "give each delivery a single owner"},
    // ---- the host's duties
    {"serial-on-its-thread", kHostKeeps, Found::kCheap,
     "Functions of [core], [log] and [store] are never called by two threads at once.", "", ""},
    {"closed-before-stop", kHostKeeps, Found::kCheap,
     "Cursors are closed before their view, and views before stop().", "", ""},
    {"batches-released", kHostKeeps, Found::kCheap, "Batches of a log are released before stop().", "", ""},
    {"recover-once", kHostKeeps, Found::kCheap, "A log is recovered once, before any other call.", "", ""},
};

// A rule of the table, made of its name when this is compiled.
class Rule {
 public:
  consteval Rule(const char* name) : name_(Find(name)) {}  // NOLINT: it stands where its name is written.
  constexpr const char* name() const { return name_; }

 private:
  static void StandsNotInTheTableOfRules();  // Not constexpr: this is what the compiler names.
  static consteval const char* Find(std::string_view name) {
    for (const RuleText& rule : kRules) {
      if (name == rule.name) return rule.name;
    }
    StandsNotInTheTableOfRules();
    return nullptr;
  }
  const char* name_;
};

}  // namespace keyway::check
