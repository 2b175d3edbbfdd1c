// SPDX-License-Identifier: Apache-2.0
//
// Macros that return the error of an absl::Status or absl::StatusOr to the caller. Abseil has none.
#pragma once

#include <utility>

#include "absl/status/status.h"

// Evaluates an absl::Status, and returns it unless it is OK.
#define KW_RETURN_IF_ERROR(...)                                                    \
  do {                                                                             \
    if (absl::Status kw_status = (__VA_ARGS__); !kw_status.ok()) return kw_status; \
  } while (false)

// Evaluates an absl::StatusOr, and returns its error or assigns its value. `target` may be a declaration, as in
// KW_ASSIGN_OR_RETURN(const int fd, Open(path)). It expands to several statements, so a branch needs braces around it.
#define KW_ASSIGN_OR_RETURN(target, ...) \
  KW_ASSIGN_OR_RETURN_FROM(KW_JOIN_TOKENS(kw_result_, __LINE__), target, __VA_ARGS__)

// NOLINTBEGIN(bugprone-macro-parentheses): a declaration cannot be in parentheses.
#define KW_ASSIGN_OR_RETURN_FROM(result, target, ...)  \
  auto result = (__VA_ARGS__);                         \
  if (!result.ok()) return std::move(result).status(); \
  target = *std::move(result)
// NOLINTEND(bugprone-macro-parentheses)
#define KW_JOIN_TOKENS(first, second) KW_JOIN_EXPANDED_TOKENS(first, second)
#define KW_JOIN_EXPANDED_TOKENS(first, second) first##second
