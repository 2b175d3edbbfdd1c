// SPDX-License-Identifier: Apache-2.0
//
// Diagnosis collects the results of the rules, and turns them into a report with one finding for each cause. An instance
// belongs to one thread.
#pragma once

#include <array>
#include <initializer_list>
#include <set>
#include <string>
#include <vector>

#include "doctor/catalog.h"
#include "doctor/doctor.h"

namespace keyway::doctor {

class Diagnosis {
 public:
  // `survey` must outlive this object.
  explicit Diagnosis(const Survey& survey) : survey_(survey) {}

  // `text` continues a sentence that starts with `subject`. `advice` has its commands in backticks, and no final period.
  // It is written for keyway.toml, and is adapted to the member's setup (setup.h).
  void Add(Cause cause, const std::string& subject, const std::string& text, const std::string& advice,
           const std::string& client = "");
  // Records that the finding with this cause also violates `promise`. Returns false if there is no such finding yet.
  bool Blame(Cause cause, Promise promise);
  // Makes the promise of a backup or a standby apply. The others always do.
  void Include(Promise promise) { included_.insert(promise); }
  // Records that promises could not be checked, for a reason that has its own finding.
  void Skip(std::initializer_list<Promise> promises, const std::string& reason);
  // Records that promises could not be checked, and adds the finding "not_checked" or extends the subject's.
  void AddUnchecked(std::initializer_list<Promise> promises, const std::string& subject,
                    const std::string& text, const std::string& advice);
  // Adds a remark that violates no promise.
  void AddNote(const std::string& subject, const std::string& text) {
    notes_.push_back(subject + " " + text);
  }
  [[nodiscard]] bool Has(Cause cause, const std::string& subject) const;

  [[nodiscard]] Report Finish() const;

 private:
  struct Entry {
    Cause cause;
    keywaypb::Finding finding;
    Promise second_promise = Promise::kNone;
  };

  [[nodiscard]] std::string WordAdvice(Cause cause, const std::string& subject,
                                       const std::string& advice) const;
  [[nodiscard]] bool Explains(const Entry& cause, const Entry& effect) const;
  // Returns the entry itself unless it is the consequence of another one.
  [[nodiscard]] const Entry& FindRootCause(const Entry& entry) const;
  [[nodiscard]] bool Applies(Promise promise) const;

  const Survey& survey_;
  std::vector<Entry> entries_;
  std::set<Promise> included_;
  std::array<std::set<std::string>, std::size(kPromiseKinds)> skip_reasons_;
  std::vector<std::string> notes_;
};

}  // namespace keyway::doctor
