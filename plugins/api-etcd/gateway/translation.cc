// SPDX-License-Identifier: Apache-2.0
#include "gateway/translation.h"

#include <memory>

#include "calls/account.h"
#include "sockets/io_thread.h"
#include "gateway/json_messages.h"
#include "gateway/json_transcoder.h"

namespace keyway::api_etcd {
namespace {

Share& ShareOf(const Translation& translation) {
  return translation.is_to_json ? translation.account->answers() : translation.account->requests();
}

void ReturnTranslation(Posted* posted, IoThread* io) {
  const std::unique_ptr<Translation> translation(static_cast<Translation*>(posted));
  io->RemoveOutstanding();
  Account* const account = translation->account;
  ShareOf(*translation).Remove(translation->input.size());
  if (translation->maybe_owner != nullptr) translation->maybe_owner->OnTranslated(translation.get());
  account->RemovePlace();  // May destroy it.
}

}  // namespace

void Translation::Translate() {
  if (maybe_transcoder != nullptr) {
    status = maybe_transcoder->Add(input, &output);
  } else {
    status = is_to_json ? MessageToJson(type, input, &output) : MessageFromJson(type, input, &output);
  }
}

void TranslateOnWorker(Translation* translation) {
  translation->work = [](WorkerJob* job) { static_cast<Translation*>(job)->Translate(); };
  translation->run = &ReturnTranslation;
  translation->account->AddPlace();  // It may outlive the connection.
  ShareOf(*translation).Add(translation->input.size());
  translation->io->server().workers.json.Add(translation);
}

}  // namespace keyway::api_etcd
