// SPDX-License-Identifier: Apache-2.0
//
// Episodes remembers when a symptom was present during the last five minutes, and decides whether the trouble goes on.
// Its caller serializes access.
#pragma once

#include <algorithm>
#include <cstddef>
#include <deque>

namespace keyway {

class Episodes {
 public:
  struct Summary {
    double total_s = 0;
    double age_s = 0;  // The time since the symptom was last present.
    // These are 0 once the trouble has ended: the episodes of the last two minutes, and the longest since the last calm.
    size_t ongoing_count = 0;
    double ongoing_s = 0;
  };

  // The times are monotonic.
  void Add(double begin_s, double end_s) {
    if (episodes_.empty() || begin_s > episodes_.back().end_s + kMergedGapSeconds)
      episodes_.push_back({begin_s, end_s});
    episodes_.back().end_s = end_s;
    while (episodes_.front().end_s <= end_s - kWindowSeconds) episodes_.pop_front();
  }

  // Trouble has ended when it has stayed away for clearly longer than between its episodes.
  [[nodiscard]] Summary Summarize(double now_s) const {
    if (episodes_.empty()) return {};
    const Episode& latest = episodes_.back();
    double total_s = 0, gap_s = 0, longest_s = 0, previous_end_s = 0;
    size_t count = 0;
    for (const Episode& episode : episodes_) {
      total_s += std::max(episode.end_s - std::max(episode.begin_s, now_s - kWindowSeconds), 0.0);
      if (episode.end_s < latest.begin_s - kSeriesSeconds) continue;
      if (++count > 1) gap_s = std::max(gap_s, episode.begin_s - previous_end_s);
      if (episode.begin_s - previous_end_s > kCalmSecondsMin) longest_s = 0;
      longest_s = std::max(longest_s, episode.end_s - episode.begin_s);
      previous_end_s = episode.end_s;
    }
    const double age_s = now_s - latest.end_s;
    if (age_s > std::clamp(2 * gap_s, kCalmSecondsMin, kCalmSecondsMax)) return {total_s, age_s, 0, 0};
    return {total_s, age_s, count, age_s > kCalmSecondsMin ? 0 : longest_s};
  }

 private:
  static constexpr double kWindowSeconds = 300, kSeriesSeconds = 125, kMergedGapSeconds = 1.5;
  static constexpr double kCalmSecondsMin = 10, kCalmSecondsMax = 60;

  struct Episode {
    double begin_s, end_s;
  };
  std::deque<Episode> episodes_;  // The oldest comes first.
};

}  // namespace keyway
