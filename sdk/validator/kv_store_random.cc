// SPDX-License-Identifier: Apache-2.0
//
// A store under random use, compared with a map, and with the engine that the project ships.
#include <filesystem>

#include "kv_store_steps.h"
#include "shortest.h"

namespace keyway::validator {
namespace {

// Runs in a child of its own.
std::string FaultOf(const std::vector<Step>& steps, const kw_descriptor& engine, Player* reference) {
  const std::string directory = Scratch() + "/store";
  std::filesystem::remove_all(directory);
  StorePlayer player(engine, directory);
  for (const Step& step : steps) {
    const std::string difference = Difference(player.Do(step), reference->Do(step));
    if (!difference.empty()) return difference + " (" + step.ToString() + ")";
  }
  return "";
}

PROMISE(KvStore, BehavesLikeAMap,
        "keyway.kv-store/1: random operations give the same results as an ordered map") {
  ASSERT_EQ(Open(), KW_OK) << store_.error.text;
  const bool is_volatile = Has(KW_KV_CAP_VOLATILE);
  store_.Stop();
  for (uint64_t i = 0; i < 2; ++i) {
    const std::string fault = ShortestFault<Step>(RandomSteps(static_cast<uint64_t>(flags.seed) + i, 300, 1),
                                                  [&](const std::vector<Step>& steps) {
                                                    MapPlayer map(is_volatile);
                                                    return FaultOf(steps, engine(), &map);
                                                  });
    if (!fault.empty()) FAIL() << fault;
  }
}

PROMISE(KvStore, AnswersAsTheShippedEngine,
        "the same operations give the same results as with storage-lmdb") {
  const kw_descriptor* const shipped = MaybeShipped("storage-lmdb");
  if (shipped == nullptr)
    GTEST_SKIP() << "storage-lmdb.so is not in " << flags.plugins << " (--plugins DIRECTORY)";
  ASSERT_EQ(Open(), KW_OK) << store_.error.text;
  if (Has(KW_KV_CAP_VOLATILE)) GTEST_SKIP() << "the engine is volatile";
  store_.Stop();
  const std::string fault = ShortestFault<Step>(RandomSteps(static_cast<uint64_t>(flags.seed), 150, 20),
                                                [&](const std::vector<Step>& steps) {
                                                  std::filesystem::remove_all(Scratch() + "/shipped");
                                                  StorePlayer reference(*shipped, Scratch() + "/shipped");
                                                  return FaultOf(steps, engine(), &reference);
                                                });
  if (!fault.empty()) FAIL() << fault;
}

}  // namespace
}  // namespace keyway::validator
