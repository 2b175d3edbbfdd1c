// SPDX-License-Identifier: Apache-2.0
//
// make-mirror: copies the keys of a prefix to another cluster, and then what changes.
#include <algorithm>
#include <atomic>
#include <cstdio>
#include <thread>

#include "commands.h"
#include "keys/kv.h"
#include "output/output.h"
#include "cli/etcd_names.h"
#include "cli/password.h"
#include "client/watcher.h"
#include "prefix/closed_prefixes.h"
#include "snapshot/snapshot_encryption.h"

namespace keyway::ctl {
namespace {

constexpr int64_t kPageKeys = 1000;
constexpr size_t kBatchBytesMax = 1 << 20;  // A member refuses requests of more than 1.5 MiB.

struct MirrorFlags {
  std::string prefix, destination_prefix, certificate_file, key_file, ca_file, user, password;
  bool without_prefix = false, is_insecure = true, allows_clear_text = false;
  int64_t revision = 0, operations_max = 128;
};

class Mirror {
 public:
  Mirror(const Context& source, const Context& destination, const MirrorFlags& flags)
      : flags_(flags), source_(source), destination_(destination) {}

  // Until an error, which it reports.
  int Run() {
    std::thread([this] {
      while (true) {
        std::this_thread::sleep_for(std::chrono::seconds(30));  // etcdctl's interval.
        PrintLine(std::to_string(copied_));
        std::fflush(stdout);
      }
    }).detach();
    ProbeDestination();
    int64_t revision = flags_.revision;
    // Told where to begin, it has been there before.
    if (revision <= 1) {
      const int code = CopyAll(&revision);
      if (code != kOk) return code;
      ++revision;
    }
    return Follow(revision);
  }

 private:
  // A cluster that has responded once is waited for. Before that, a failure more likely means a wrong address.
  static RetryPolicy PolicyFor(bool has_responded) {
    return has_responded ? RetryPolicy::Persistent() : RetryPolicy::Repeatable();
  }

  // Learns the destination's revision. The first write reports any error.
  void ProbeDestination() {
    etcdserverpb::RangeRequest request;
    request.set_key(Renamed(flags_.prefix) + std::string(1, '\0'));
    request.set_count_only(true);
    etcdserverpb::RangeResponse response;
    const int code = destination_.Call(kRange, request, &response);
    has_reached_destination_ = code == kOk || destination_.status().code == RpcStatus::kPermissionDenied;
    destination_revision_ = response.header().revision();
  }

  // All keys as they are at one revision.
  int CopyAll(int64_t* revision) {
    etcdserverpb::RangeRequest request;
    request.set_key(flags_.prefix);
    SetRange(true, false, request.mutable_key(), request.mutable_range_end());
    request.set_limit(kPageKeys);
    etcdserverpb::RangeResponse page;
    do {
      RetryPolicy policy = PolicyFor(request.revision() != 0);
      const int code = source_.Call(kRange, request, &page, &policy);
      if (code != kOk) return source_.Report(code);
      if (request.revision() == 0) request.set_revision(page.header().revision());
      for (const auto& pair : page.kvs()) {
        if (const int written = Put(pair); written != kOk) return written;
      }
      if (const int written = Write(); written != kOk) return written;
      if (!page.kvs().empty()) request.set_key(page.kvs().rbegin()->key() + std::string(1, '\0'));
    } while (page.more());
    *revision = request.revision();
    return kOk;
  }

  // What belongs to one revision is written at once, if it is not too much for a transaction.
  int Follow(int64_t revision) {
    etcdserverpb::WatchCreateRequest create;
    create.set_key(flags_.prefix);
    SetRange(true, false, create.mutable_key(), create.mutable_range_end());
    create.set_start_revision(revision);
    Watcher watcher(&source_, PolicyFor(flags_.revision <= 1));
    watcher.Add(create);
    etcdserverpb::WatchResponse response;
    while (true) {
      if (const int code = watcher.Next(&response); code != kOk) return source_.Report(code);
      if (response.canceled()) {
        if (response.compact_revision() != 0 && IsInsideClosedPrefix(&source_, create.key(), create.range_end()))
          return source_.Report(kError);
        return Fail(kError, response.compact_revision() != 0
                                ? "etcdserver: mvcc: required revision has been compacted"
                                : response.cancel_reason());
      }
      int64_t last_revision = 0;
      for (const auto& event : response.events()) {
        if (event.kv().mod_revision() != last_revision) {
          if (const int code = Write(); code != kOk) return code;
        }
        last_revision = event.kv().mod_revision();
        const int code = event.type() == mvccpb::Event::DELETE ? Delete(event.kv()) : Put(event.kv());
        if (code != kOk) return code;
      }
      if (const int code = Write(); code != kOk) return code;
    }
  }

  std::string Renamed(const std::string& key) const {
    const std::string& prefix = flags_.without_prefix || !flags_.destination_prefix.empty()
                                    ? flags_.destination_prefix
                                    : flags_.prefix;
    return prefix + key.substr(flags_.prefix.size());
  }

  int Put(const mvccpb::KeyValue& pair) {
    etcdserverpb::RequestOp op;
    op.mutable_request_put()->set_key(Renamed(pair.key()));
    op.mutable_request_put()->set_value(pair.value());
    return Add(std::move(op));
  }
  int Delete(const mvccpb::KeyValue& pair) {
    etcdserverpb::RequestOp op;
    op.mutable_request_delete_range()->set_key(Renamed(pair.key()));
    return Add(std::move(op));
  }
  // What is there is written first if both are too much for a transaction.
  int Add(etcdserverpb::RequestOp op) {
    const size_t bytes = op.ByteSizeLong();
    const bool is_full = (flags_.operations_max > 0 && batch_.success_size() >= flags_.operations_max) ||
                         batch_.ByteSizeLong() + bytes > kBatchBytesMax;
    const int code = is_full ? Write() : static_cast<int>(kOk);
    *batch_.add_success() = std::move(op);
    return code;
  }
  int Write() {
    if (batch_.success().empty()) return kOk;
    etcdserverpb::TxnResponse response;
    RetryPolicy once = RetryPolicy::AtMostOnce();
    RetryPolicy policy = PolicyFor(has_reached_destination_);
    int code = destination_.Call(kTxn, batch_, &response, &once);
    if (code != kOk && destination_.PrepareRetry(&policy, code) == kOk) {
      code = destination_.Call(kTxn, GuardAgainstRepeat(), &response, &policy);
      // The guard needs permission to read, which the destination's user may lack.
      if (destination_.status().code == RpcStatus::kPermissionDenied) {
        code = destination_.Call(kTxn, batch_, &response, &policy);
      }
    }
    if (code != kOk) return destination_.Report(code);
    has_reached_destination_ = true;
    destination_revision_ = response.header().revision();
    copied_ += batch_.success_size();
    batch_.Clear();
    return kOk;
  }

  // Returns a transaction that writes the batch unless an attempt whose response was lost has already done so. That
  // attempt has changed the batch's first put key since the previous batch. Repeating only deletions has no effect.
  etcdserverpb::TxnRequest GuardAgainstRepeat() const {
    const auto& operations = batch_.success();
    const auto first = std::find_if(operations.begin(), operations.end(),
                                    [](const etcdserverpb::RequestOp& op) { return op.has_request_put(); });
    if (first == operations.end() || destination_revision_ == 0) return batch_;
    etcdserverpb::TxnRequest txn;
    etcdserverpb::Compare* const is_changed = txn.add_compare();
    is_changed->set_key(first->request_put().key());
    is_changed->set_target(etcdserverpb::Compare::MOD);
    is_changed->set_result(etcdserverpb::Compare::GREATER);
    is_changed->set_mod_revision(destination_revision_);
    // The value tells that attempt from another client's write. It is compared only if the request has room for it.
    if (batch_.ByteSizeLong() + first->ByteSizeLong() <= kBatchBytesMax && flags_.operations_max != 1) {
      etcdserverpb::Compare* const has_value = txn.add_compare();
      has_value->set_key(first->request_put().key());
      has_value->set_target(etcdserverpb::Compare::VALUE);
      has_value->set_value(first->request_put().value());
    }
    *txn.mutable_failure() = operations;
    return txn;
  }

  const MirrorFlags& flags_;
  Client source_, destination_;
  etcdserverpb::TxnRequest batch_;
  bool has_reached_destination_ = false;
  int64_t destination_revision_ = 0;  // After the previous batch. 0 means unknown.
  std::atomic<int64_t> copied_{0};
};

int RunMirror(const Context& context, const MirrorFlags& flags, const Arguments& arguments) {
  if (arguments.size() != 1) return Fail(kBadArguments, "make-mirror takes one destination argument");
  if (flags.without_prefix && !flags.destination_prefix.empty()) {
    return Fail(kBadArguments,
                "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one");
  }
  Context destination = context;
  destination.flags.endpoints = {arguments[0]};
  destination.flags.certificate_file = flags.certificate_file;
  destination.flags.key_file = flags.key_file;
  destination.flags.ca_file = flags.ca_file;
  destination.flags.is_insecure = flags.is_insecure;
  destination.flags.skips_tls_verify = false;  // That was said of the source.
  destination.flags.token.clear();
  destination.flags.user = flags.user;
  destination.flags.password = flags.password;
  destination.flags.password_prompt = "Destination Password: ";
  SplitUser(&destination.flags);
  // etcdctl reads the destination's password first, which matters when both come from one pipe.
  if (!flags.user.empty() && IsPasswordToBeAsked(destination.flags)) {
    Client client(destination);
    if (const int code = client.Connect(); code != kOk) return client.Report(code);
  }
  if (!flags.allows_clear_text && !RunsAsEtcdTool()) {
    Client source(context);
    if (const int code = source.Connect(); code != kOk) return source.Report(code);
    const absl::Status status = CheckCopyStaysEncrypted(QueryEncryption(context, source.endpoint()), source.endpoint(),
                                                        destination, arguments[0]);
    if (!status.ok()) return Fail(kError, MessageOf(status));
  }
  return Mirror(context, destination, flags).Run();
}

}  // namespace

void AddMirrorCommand(Command* root, const Context* context) {
  auto flags = std::make_shared<MirrorFlags>();
  Command* const mirror = root->Add("make-mirror <destination>", "Copy keys to another cluster and keep them up to date",
            [=](const Arguments& words) { return RunMirror(*context, *flags, words); });
  mirror->SetOutput(Command::Output::kText);
  AddClearTextFlag(mirror, &flags->allows_clear_text);
  mirror->Add("prefix", &flags->prefix, "Mirror only keys with this prefix.")
      ->Add("rev", &flags->revision,
            "Skip the initial copy and mirror changes from this revision on. 0 copies all keys first.")
      ->Add("max-txn-ops", &flags->operations_max,
            "Maximum number of writes in one transaction at the destination. 0 means no limit.")
      ->Add("dest-prefix", &flags->destination_prefix,
            "Replace --prefix with this prefix at the destination.")
      ->Add("no-dest-prefix", &flags->without_prefix, "Remove --prefix from the keys at the destination.")
      ->Add("dest-cert", &flags->certificate_file, "Client certificate chain for the destination (PEM).")
      ->Add("dest-key", &flags->key_file, "Private key of --dest-cert (PEM).")
      ->Add("dest-cacert", &flags->ca_file, "Verify the destination's certificate with this CA bundle (PEM).")
      ->Add("dest-insecure-transport", &flags->is_insecure,
            "Connect to the destination without TLS, unless its scheme or a certificate flag requires TLS.")
      ->Add("dest-user", &flags->user, "Authenticate at the destination as USER or USER:PASSWORD.")
      ->Add("dest-password", &flags->password, "Password of --dest-user.");
}

}  // namespace keyway::ctl
