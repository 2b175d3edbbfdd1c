// SPDX-License-Identifier: Apache-2.0
#include "crash.h"

#include <signal.h>

#include <utility>

#include "poison.h"
#include "supervision/faults.h"
#include "verdict.h"

namespace keyway::check {
namespace {

struct sigaction previous_segv, previous_bus;

void TellFault(const supervision::Fault& fault) {
  Subject::Of(fault).supervisor().Tell(supervision::DescribeFault(fault).text());
}

void EndForFault(const supervision::Fault& fault) { Subject::Of(fault).supervisor().End(); }

void OnSignal(int number, siginfo_t* info, void* context) {
  if (const SealedOwner owner = FindSealed(info->si_addr); owner.subject != nullptr) {
    const supervision::Fault fault = {.culprit = {owner.subject, owner.function},
                                      .rule = Rule("argument-lifetime").name(),
                                      .what = "used an argument after its lifetime had ended"};
    TellFault(fault);
    owner.subject->supervisor().SaveFault(*owner.subject, owner.function->name, fault.rule);
    EndForFault(fault);
  }
  supervision::ForwardSignal(number == SIGSEGV ? previous_segv : previous_bus, number, info, context);
}

}  // namespace

void InstallSealHandler() {
  static bool is_installed = false;
  if (std::exchange(is_installed, true)) return;
  struct sigaction action = {};
  action.sa_sigaction = &OnSignal;
  action.sa_flags = SA_SIGINFO | SA_NODEFER | SA_ONSTACK;
  sigaction(SIGSEGV, &action, &previous_segv);
  sigaction(SIGBUS, &action, &previous_bus);
}

void InstallCrashHandlers() {
  supervision::InstallFaultHandlers({.report = &TellFault, .exit = &EndForFault});
  InstallSealHandler();
}

}  // namespace keyway::check
