// SPDX-License-Identifier: Apache-2.0
#include "kv_store_steps.h"

#include <random>

namespace keyway::validator {

std::string Step::ToString() const {
  const std::string of_table = "table " + std::to_string(table);
  switch (kind) {
    case kSync:
      return "sync";
    case kReopen:
      return "restart";
    case kPin:
      return "view_open";
    case kUnpin:
      return "view_close";
    case kGet:
      return "get " + Brief(begin) + " of " + of_table;
    case kScan:
      return "cursor over [" + Brief(begin) + ", " + Brief(end) + ") of " + of_table +
             (is_descending ? ", descending" : "") + ", " + std::to_string(capacity) + " at a time";
    case kWrite:
      break;
  }
  std::string text;
  for (const Batch& op : ops) {
    for (const kw_kv_op& raw : op.Ops()) {
      const char* const name = raw.kind == KW_KV_PUT      ? "put "
                               : raw.kind == KW_KV_DELETE ? "delete "
                                                          : "delete_range ";
      text += (text.empty() ? "" : ", ") + std::string(name) + Brief(View(raw.key));
      if (raw.kind != KW_KV_DELETE) text += " " + Brief(View(raw.value));
      text += " in table " + std::to_string(raw.table);
    }
  }
  return "write(" + text + ")";
}

std::vector<Step> RandomSteps(uint64_t seed, size_t count, size_t scale) {
  std::mt19937_64 random(seed);
  // Clients' keys are any bytes: a zero ends none, and 0xff is behind all letters.
  constexpr char kBytes[] = {'a', 'b', 'c', '\0', '\x7f', '\xff'};
  const auto key = [&] {
    std::string text(1 + random() % 3, kBytes[random() % sizeof kBytes]);
    if (scale > 1 && random() % 50 == 0) text += std::string(500, 'k');
    return text + std::to_string(random() % 30);
  };
  std::vector<Step> steps;
  while (steps.size() < count) {
    Step step;
    step.table = static_cast<uint32_t>(random() % KW_KV_TABLE_COUNT);
    for (uint64_t i = random() % (5 * scale); i > 0; --i) {
      const auto table = static_cast<uint32_t>(random() % KW_KV_TABLE_COUNT);
      const uint64_t dice = random() % 20;
      if (dice < 14) {
        const size_t bytes = random() % (dice == 0 ? 9000 * scale : 90);
        step.ops.push_back(Batch().Put(table, key(), std::string(bytes, static_cast<char>('a' + i % 26))));
      } else if (dice < 18) {
        step.ops.push_back(Batch().Delete(table, key()));
      } else {
        step.ops.push_back(Batch().DeleteRange(table, key(), dice == 18 ? key() : ""));
      }
    }
    steps.push_back(step);
    if (random() % 8 == 0) steps.push_back({Step::kSync});
    if (random() % 10 == 0) steps.push_back({Step::kPin});
    if (random() % 30 == 0) steps.push_back({Step::kUnpin});
    if (random() % 60 == 0) steps.push_back({Step::kReopen});
    step = {
        random() % 4 == 0 ? Step::kGet : Step::kScan, {}, step.table, key(), random() % 3 == 0 ? "" : key()};
    if (random() % 4 == 0) step.begin = step.kind == Step::kGet ? step.begin : "";
    step.is_descending = random() % 2 == 0;
    step.capacity = 1 + random() % (10 * scale);
    steps.push_back(step);
  }
  return steps;
}

StorePlayer::StorePlayer(const kw_descriptor& engine, std::string directory)
    : engine_(engine), settings_({{"dir", std::move(directory)}}) {
  if (store_.Open(engine_, settings_) != KW_OK) ADD_FAILURE() << store_.error.text;
}

Pairs StorePlayer::Fault(const std::string& what) const {
  return {{what + " returned " + std::to_string(store_.error.code), store_.error.text}};
}

void StorePlayer::Unpin() {
  for (kw_kv_view* view : pinned_) store_.CloseView(view);
  pinned_.clear();
}

Pairs StorePlayer::Read(kw_kv_view* view, const Step& step) {
  if (step.kind == Step::kScan) {
    Pairs pairs = store_.Scan(view, step.table, step.begin, step.end, step.is_descending, step.capacity);
    return store_.code == KW_OK ? pairs : Fault("the cursor");
  }
  const auto values = store_.Get(view, step.table, {step.begin});
  if (values.empty()) return Fault("get");
  return values[0].has_value() ? Pairs{{step.begin, *values[0]}} : Pairs();
}

Pairs StorePlayer::Do(const Step& step) {
  switch (step.kind) {
    case Step::kWrite: {
      std::vector<kw_kv_op> ops;
      for (const Batch& op : step.ops) ops.push_back(op.Ops().at(0));
      const int32_t code = store_.table->write(store_.plugin(), ops.data(), ops.size(), &store_.error);
      return code == KW_OK ? Pairs() : Fault("write");
    }
    case Step::kSync:
      return store_.Sync() == KW_OK ? Pairs() : Fault("sync");
    case Step::kReopen:
      Unpin();
      return store_.Open(engine_, settings_) == KW_OK ? Pairs() : Fault("start");
    case Step::kPin:
      pinned_.push_back(store_.OpenView());
      return pinned_.back() != nullptr ? Pairs() : Fault("view_open");
    case Step::kUnpin:
      Unpin();
      return {};
    case Step::kScan:
    case Step::kGet:
      break;
  }
  if (!pinned_.empty()) return Read(pinned_.front(), step);
  kw_kv_view* const view = store_.OpenView();
  if (view == nullptr) return Fault("view_open");
  Pairs pairs = Read(view, step);
  store_.CloseView(view);
  return pairs;
}

Pairs MapPlayer::Do(const Step& step) {
  Pairs pairs;
  switch (step.kind) {
    case Step::kWrite:
      for (const Batch& op : step.ops) op.ApplyTo(&model_);
      return pairs;
    case Step::kSync:
      return pairs;
    case Step::kReopen:
      if (is_volatile_) model_.clear();
      pinned_.clear();
      return pairs;
    case Step::kPin:
      pinned_.push_back(model_);
      return pairs;
    case Step::kUnpin:
      pinned_.clear();
      return pairs;
    case Step::kScan:
    case Step::kGet:
      break;
  }
  const Table& table = (pinned_.empty() ? model_ : pinned_.front())[step.table];
  if (step.kind == Step::kGet) {
    const auto found = table.find(step.begin);
    if (found != table.end()) pairs.push_back(*found);
    return pairs;
  }
  for (auto at = table.lower_bound(step.begin);
       at != table.end() && (step.end.empty() || at->first < step.end); ++at) {
    pairs.push_back(*at);
  }
  if (step.is_descending) std::reverse(pairs.begin(), pairs.end());
  return pairs;
}

}  // namespace keyway::validator
