// SPDX-License-Identifier: Apache-2.0
#include "client/session.h"

#include <poll.h>
#include <pthread.h>
#include <sys/eventfd.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include <cerrno>

#include "client/lease_keeper.h"

namespace keyway::ctl {
namespace {

sigset_t MakeInterruptSet(bool with_children) {
  sigset_t set;
  sigemptyset(&set);
  sigaddset(&set, SIGINT);
  sigaddset(&set, SIGTERM);
  if (with_children) sigaddset(&set, SIGCHLD);
  return set;
}

}  // namespace

Interrupts::Interrupts() {
  // SIGCHLD is blocked from the start, because a thread that does not block it would discard it.
  const sigset_t blocked = MakeInterruptSet(true);
  const sigset_t received = MakeInterruptSet(false);
  pthread_sigmask(SIG_BLOCK, &blocked, &previous_mask_);
  descriptor_ = signalfd(-1, &received, SFD_CLOEXEC | SFD_NONBLOCK);
}

Interrupts::~Interrupts() { close(descriptor_); }

void Interrupts::IncludeChildren() const {
  std::signal(SIGINT, SIG_DFL);  // As under etcdctl, the command does not inherit an ignored SIGINT.
  const sigset_t received = MakeInterruptSet(true);
  signalfd(descriptor_, &received, 0);
}

void Interrupts::Wait() const {
  pollfd polled = {descriptor_, POLLIN, 0};
  while (poll(&polled, 1, -1) < 0 && errno == EINTR) {
  }
  Discard();
}

void Interrupts::Discard() const {
  signalfd_siginfo info = {};
  while (read(descriptor_, &info, sizeof info) > 0) {
  }
}

Session::Session(Client* client, const etcdserverpb::LeaseGrantResponse& lease)
    : client_(*client),
      lease_(lease.id()),
      ttl_s_(lease.ttl()),
      stop_(eventfd(0, EFD_CLOEXEC)),
      renewer_(&Session::RenewLease, this, client->context(), pthread_self()) {
  client_.WakeAt(interrupts_.descriptor());
}

Session::~Session() {
  client_.WakeAt(-1);
  StopRenewing();
  close(stop_);
}

void Session::StopRenewing() {
  eventfd_write(stop_, 1);
  if (renewer_.joinable()) renewer_.join();
}

void Session::RenewLease(const Context& context, pthread_t owner) {
  Client client(context);
  client.WakeAt(stop_);
  LeaseKeeper keeper(&client, lease_, ttl_s_);
  etcdserverpb::LeaseKeepAliveResponse response;
  int code = kOk;
  do {
    code = client.SleepUntil(keeper.next());
    if (code == kOk) code = keeper.KeepAlive(&response);
  } while (code == kOk && response.ttl() > 0);
  if (code == kInterrupted) return;
  is_expired_ = true;
  pthread_kill(owner, SIGINT);
}

int Session::End(int code) {
  StopRenewing();  // The renewer would take the revocation for an expiry, and interrupt it.
  interrupts_.Discard();
  etcdserverpb::LeaseRevokeRequest request;
  request.set_id(lease_);
  etcdserverpb::LeaseRevokeResponse response;
  // After one TTL without renewals, the lease expires by itself.
  const Deadline expiry = std::chrono::steady_clock::now() + std::chrono::seconds(ttl_s_);
  RetryPolicy policy = is_expired_ ? RetryPolicy::Repeatable() : RetryPolicy::Persistent(expiry);
  const int revoked = client_.Call(kLeaseRevoke, request, &response, &policy);
  // An earlier attempt may have succeeded although its response was lost.
  const bool is_gone = policy.failures() != 0 && client_.status().detail() == KW_DETAIL_LEASE_NOT_FOUND;
  if (code != kOk || revoked == kOk || is_gone) return code;
  return client_.Report(revoked == kInterrupted ? kError : revoked);
}

}  // namespace keyway::ctl
