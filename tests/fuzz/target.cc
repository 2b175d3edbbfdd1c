// SPDX-License-Identifier: Apache-2.0
#include "target.h"

#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <fstream>
#include <functional>

namespace keyway::fuzz {

void Require(bool holds, const char* property, std::source_location where) {
  if (holds) return;
  std::fprintf(stderr, "%s:%u: this property does not hold: %s\n", where.file_name(), where.line(), property);
  std::abort();
}

bool IsInside(std::string_view part, std::string_view whole) {
  const std::less_equal<const char*> is_ordered;
  return part.empty() || (is_ordered(whole.begin(), part.begin()) && is_ordered(part.end(), whole.end()));
}

}  // namespace keyway::fuzz

// Writes the seeds into the directory that KEYWAY_FUZZ_SEEDS names, before libFuzzer reads its corpus.
extern "C" int LLVMFuzzerInitialize(int* /*argc*/, char*** /*argv*/) {
  const char* directory = std::getenv("KEYWAY_FUZZ_SEEDS");
  if (directory == nullptr) return 0;
  int number = 0;
  for (const std::string& seed : keyway::fuzz::MakeSeeds()) {
    std::ofstream(std::string(directory) + "/seed-" + std::to_string(++number), std::ios::binary) << seed;
  }
  return 0;
}

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* bytes, size_t size) {
  keyway::fuzz::FuzzInput({reinterpret_cast<const char*>(bytes), size});
  return 0;
}
