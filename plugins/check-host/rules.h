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
inline constexpr char kHostKeeps[] = "What the host keeps";

inline constexpr RuleText kRules[] = {
    // ---- every interface
    {"no-exception", kEverywhere, Found::kAlways,
     "No exception leaves a function of the plugin, nor a thread that it has started.",
     "`return engine.Write(ops);` in a thunk, where `Write` throws",
     "`return Guard(error, [&] { return engine.Write(ops); });` of `keyway/error.hpp`; in C++ make thunks "
     "`noexcept`"},
    {"no-crash", kEverywhere, Found::kCheap,
     "A call into the plugin does not end in a signal. The verdict names the function, but for the "
     "descriptor's check(); a core file follows.",
     "`view->inner->count` after `view_close` has freed it", "run the plugin's tests under AddressSanitizer"},
    {"code-of-the-enum", kEverywhere, Found::kCheap,
     "A function answers one of the codes of `abi.h`, and KW_PENDING only where it takes a completion.",
     "`return errno;`", "`return Fail(error, KW_INTERNAL, \"fdatasync: errno \", errno);`"},
    {"error-filled", kEverywhere, Found::kCheap,
     "With an error code comes the `kw_error`: the same code, and a text that ends with a NUL.",
     "`return KW_DATA_LOSS;` with `error` untouched",
     "`return kw_fail(error, KW_DATA_LOSS, \"page 7: checksum\");`"},
    {"result-given", kEverywhere, Found::kCheap, "Where a function answers KW_OK, it has set what it gives.",
     "`view_open` answers KW_OK and leaves `*out` NULL", "set `*out`, or answer an error"},
    {"results-keep", kEverywhere, Found::kFull,
     "What the plugin gives stays as it is, and where it is, until the end of its lifetime as the header "
     "says it.",
     "`cursor_next` fills the buffer that the pairs of the call before point into, with "
     "KW_KV_CAP_PINNED_CURSOR",
     "a buffer for each call until the close, or no such capability"},
    {"argument-lifetime", kEverywhere, Found::kFull,
     "An argument is not used after its lifetime; nor a reply after its release(). Not found of the options "
     "of create().",
     "`last_key_ = op.key;` in `write`, whose slices are [call]", "`last_key_ = std::string(View(op.key));`"},
    {"within-the-deadline", kEverywhere, Found::kCheap,
     "Calls return and completions fire within the deadlines of [check]. [core] and [any] functions never "
     "wait.",
     "a mutex in `send` that another thread holds during a write to a socket",
     "hand over to a thread of the plugin, and return"},
    {"no-call-after-stop", kEverywhere, Found::kCheap,
     "After stop() has returned the plugin calls nothing: no service, no sink, no done(). Not found of the "
     "log, "
     "the time and the cells of metrics.",
     "a thread that stop() has told to end, but not joined", "`thread_.join();` at the end of stop()"},
    {"threads-joined", kEverywhere, Found::kFull,
     "When stop() returns, no thread that the plugin has started runs.", "`std::thread(...).detach();`",
     "keep the thread, and join it in stop()"},
    // ---- completions
    {"done-fires-once", kCompletions, Found::kCheap, "After KW_PENDING done() is called exactly once.",
     "the timeout calls done(), and the answer that comes later does, too",
     "take the completion out of the table under the lock; who got it calls done()"},
    {"done-or-final-code", kCompletions, Found::kCheap,
     "A function returns KW_PENDING and done() fires, or it returns another code and done() never does.",
     "`completion->done(completion, KW_NOT_FOUND, &error); return KW_NOT_FOUND;`",
     "`return kw_refuse(completion, KW_NOT_FOUND, \"no such user\");`, which returns KW_PENDING"},
    {"done-before-stop", kCompletions, Found::kCheap,
     "stop() returns after the last done(): of what the plugin was asked and, at level full, of what it has "
     "submitted.",
     "stop() clears the queue",
     "stop() ends what waits with KW_UNAVAILABLE, then waits for what is under way"},
    // ---- kv-store
    {"reads-see-writes", kStore, Found::kFull,
     "A view shows every batch that was written before it was opened, whole, and none after it.",
     "`write` returns while a thread still puts the ops into the tree", "return when the batch can be seen"},
    {"pairs-in-order", kStore, Found::kCheap,
     "A cursor gives keys of [begin, end) in strictly ascending order, or descending, over all its calls.",
     "the next call begins with the last key of the call before", "keep the position behind it"},
    {"count-within-capacity", kStore, Found::kCheap,
     "cursor_next gives at most the pairs that there is room for.", "`*count = page.size();`",
     "`*count = std::min(capacity, page.size());`"},
    {"sound-slices", "keyway.kv-store/1, keyway.log-store/1", Found::kCheap,
     "What a read gives has a pointer where it has a length, and keys and values within the table's own "
     "maximum.",
     "`values[i] = {nullptr, size};` for a value that could not be loaded", "answer an error"},
    // ---- log-store
    {"sound-bounds", kLog, Found::kCheap,
     "The bounds of a log: first >= 1, last + 1 >= first, and a base_term where first > 1.",
     "`*bounds = {0, 0, 0};` for an empty log", "`*bounds = {1, 0, 0};`"},
    {"completions-in-order", kLog, Found::kCheap,
     "append, truncate_prefix and reset complete in the order in which they were called.",
     "a pool of threads, each of which syncs and completes",
     "one thread that syncs, and completes all it has synced"},
    {"refuses-with-unavailable", kLog, Found::kCheap,
     "Where try_append would wait or fail it changes nothing and answers UNAVAILABLE.",
     "`return KW_RESOURCE_EXHAUSTED;` in `try_append`",
     "`return KW_UNAVAILABLE;`; append is called then, and may fail"},
    {"acknowledged-is-readable", kLog, Found::kCheap,
     "An entry can be read from its completion on until it is truncated or overwritten. Level full reads it "
     "at once, "
     "which finds a log that acknowledges before it has synced.",
     "`completion->done(...)`, then `fdatasync`", "`fdatasync`, then `completion->done(...)`"},
    {"entry-unchanged", kLog, Found::kFull,
     "An entry is read with the index, term and data that were appended.",
     "data that is cut to the size of a page", "check a checksum; what differs is DATA_LOSS"},
    {"entries-consecutive", kLog, Found::kCheap,
     "read gives entries from `begin` on, without a gap; terms never fall.",
     "read begins with the first entry of the file that holds `begin`", "skip those before it"},
    {"at-least-one-entry", kLog, Found::kCheap,
     "read gives one entry at least, none from `end` on, and after the first no more data than bytes_max.",
     "an empty batch, since the first entry is longer than bytes_max", "give the first one in any case"},
    {"reset-drops-all", kLog, Found::kFull, "After reset() no entry of before can be read.",
     "reset() changes the bounds, and read() finds entries by their file",
     "read() looks at the bounds first"},
    // ---- transport
    {"taken-within-given", kTransport, Found::kCheap, "send takes a prefix of the frames that it was given.",
     "`return queued_;`, the length of the queue", "return how many of this call were taken"},
    {"sound-frames", kTransport, Found::kCheap,
     "The sink is given frames of a known lane, within frame_bytes_max, with an empty body; and states of "
     "the enum.",
     "head and body are handed over as they came", "one buffer, as `head`"},
    {"serial-for-one-peer", kTransport, Found::kCheap,
     "The sink is not called by two threads at once for one peer.",
     "two connections to a peer, each with a thread that reads", "a lock for each peer around the calls"},
    // ---- authenticator, observers
    {"principal-within-bounds", kAuthenticator, Found::kCheap,
     "A principal's `len` is at most the size of `name`.",
     "`out->len = name.size();` without a look at the size",
     "refuse a name that is too long: UNAUTHENTICATED, no_identity"},
    {"credential-within-bounds", kAuthenticator, Found::kCheap,
     "The same for `len` and `text` of a kw_credential.", "`out->len = token.size();`",
     "answer an error if it does not fit"},
    {"sound-material", kAuthenticator, Found::kCheap,
     "A kw_tls has its size and release(), and a key where it has a chain.",
     "a certificate file, and no key file", "refuse such options in `check` and `start`"},
    {"takes-what-is-offered", kRequestObserver, Found::kCheap,
     "observe returns how many of these requests it took: a prefix.", "`return total_;`",
     "`return request_count;`"},
    // ---- what a plugin calls
    {"no-call-before-start", "keyway.log/1, and every other service of the host", Found::kCheap,
     "In create() a plugin may ask for services, and calls none of them before its start().",
     "`log->write(host, ...)` in `create`", "keep `host` in `create`, log in `start`"},
    {"called-on-its-thread", "keyway.metrics/1", Found::kCheap,
     "A [control] function of the host, such as histogram(), is called in start() or stop() alone. "
     "The host calls each function of a plugin on the thread that its tag names.",
     "`metrics->histogram(...)` at the first request", "in start()"},
    {"sound-request", kKernel, Found::kCheap,
     "A request has the size of its struct, a kind of the enum and a done(); a watch has a sink.",
     "`kw_range_request range = {0};` without a size", "`range.req.size = sizeof range;`"},
    {"names-its-caller", kKernel, Found::kCheap,
     "A request or watch says who asks: an anonymous client, a user with a name of at most 248 bytes, or the "
     "node.",
     "`caller` left zero", "`request.caller.kind = KW_CALLER_ANONYMOUS;`"},
    {"request-owned-by-kernel", kKernel, Found::kFull, "A request is the kernel's until its done().",
     "the same struct is submitted again after a timeout", "`kw_cancel(request);`, and wait for its done()"},
    {"released-before-stop", "keyway.kernel/1, keyway.identity/1", Found::kCheap,
     "When stop() returns, all that the host gave is released: kw_tls and records; at level full replies and "
     "deliveries.",
     "an early `return` in done() that forgets the reply", "`reply->release(reply);` on every way"},
    {"released-once", "keyway.kernel/1, keyway.identity/1", Found::kCheap,
     "release() is called once. Level full looks at deliveries, too.",
     "both the queue and the connection release a delivery", "one owner"},
    // ---- the host's duties
    {"serial-on-its-thread", kHostKeeps, Found::kCheap,
     "Functions of [core], [log] and [store] are never called by two threads at once.", "", ""},
    {"closed-before-stop", kHostKeeps, Found::kCheap,
     "Cursors are closed before their view, and views before stop().", "", ""},
    {"batches-released", kHostKeeps, Found::kCheap, "Batches of a log are released before stop().", "", ""},
    {"recover-once", kHostKeeps, Found::kCheap,
     "A log is recovered once, before anything else is asked of it.", "", ""},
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
