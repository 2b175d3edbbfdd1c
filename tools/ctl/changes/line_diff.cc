// SPDX-License-Identifier: Apache-2.0
#include "changes/line_diff.h"

#include <algorithm>
#include <cstddef>
#include <iterator>

namespace keyway::ctl {
namespace {

constexpr ptrdiff_t kDiffEditsMax = 1000;
constexpr size_t kDiffStepsMax = 5'000'000;

using TextLines = std::span<const std::string>;
// The row for d edits holds the furthest position in the old text on diagonal k at index k + d.
using ReachRow = std::vector<ptrdiff_t>;

struct LineEdit {
  bool is_added = false;
  ptrdiff_t start = 0, end = 0;  // The positions in the old text before and after the edit.
};

// Returns the edit that leads to diagonal k. `previous` is the row for d - 1 edits.
LineEdit FindLastEdit(const ReachRow& previous, ptrdiff_t d, ptrdiff_t k) {
  const bool is_added = k == -d || (k != d && previous[k + d - 2] < previous[k + d]);
  const ptrdiff_t start = previous[is_added ? k + d : k + d - 2];
  return {is_added, start, is_added ? start : start + 1};
}

// Returns no rows if the search exceeds the limits.
std::vector<ReachRow> TraceEdits(TextLines before, TextLines after) {
  std::vector<ReachRow> trace;
  size_t steps = 0;
  for (ptrdiff_t d = 0; d <= kDiffEditsMax && steps < kDiffStepsMax; ++d) {
    trace.emplace_back((2 * d) + 1);
    for (ptrdiff_t k = -d; k <= d; k += 2) {
      ptrdiff_t x = d == 0 ? 0 : FindLastEdit(trace[d - 1], d, k).end;
      for (; x < std::ssize(before) && x - k < std::ssize(after) && before[x] == after[x - k]; ++steps) ++x;
      trace[d][k + d] = x;
      if (x >= std::ssize(before) && x - k >= std::ssize(after)) return trace;
    }
  }
  return {};
}

void AppendMarkedLines(char mark, TextLines lines, std::vector<DiffLine>* out) {
  for (const std::string& line : lines) out->push_back({mark, line});
}

void AppendEditedLines(TextLines before, TextLines after, std::vector<DiffLine>* out) {
  const std::vector<ReachRow> trace =
      before.empty() || after.empty() ? std::vector<ReachRow>() : TraceEdits(before, after);
  if (trace.empty()) {
    AppendMarkedLines('-', before, out);
    AppendMarkedLines('+', after, out);
    return;
  }
  std::vector<DiffLine> reversed;
  ptrdiff_t x = std::ssize(before);
  ptrdiff_t k = x - std::ssize(after);
  for (ptrdiff_t d = std::ssize(trace) - 1; d > 0; --d) {
    const LineEdit edit = FindLastEdit(trace[d - 1], d, k);
    while (x > edit.end) reversed.push_back({' ', before[--x]});
    k += edit.is_added ? 1 : -1;
    x = edit.start;
    reversed.push_back(edit.is_added ? DiffLine{'+', after[x - k]} : DiffLine{'-', before[x]});
  }
  AppendMarkedLines(' ', before.first(x), out);
  out->insert(out->end(), reversed.rbegin(), reversed.rend());
}

}  // namespace

std::vector<DiffLine> DiffLines(std::span<const std::string> before, std::span<const std::string> after) {
  const size_t shorter = std::min(before.size(), after.size());
  size_t head = 0;
  while (head < shorter && before[head] == after[head]) ++head;
  size_t tail = 0;
  while (head + tail < shorter && before[before.size() - 1 - tail] == after[after.size() - 1 - tail]) ++tail;
  std::vector<DiffLine> lines;
  AppendMarkedLines(' ', before.first(head), &lines);
  AppendEditedLines(before.subspan(head, before.size() - head - tail),
                    after.subspan(head, after.size() - head - tail), &lines);
  AppendMarkedLines(' ', before.last(tail), &lines);
  return lines;
}

}  // namespace keyway::ctl
