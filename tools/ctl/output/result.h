// SPDX-License-Identifier: Apache-2.0
//
// The result of a command that changes something: changed, unchanged or not applied. Such a command declares
// Command::Output::kResult, and calls RecordChange() on every path that succeeds. Any failure means "not applied".
//
// The result is the last line on standard output. With `-w json`, it is the field "result" of the only JSON object there,
// and the command's prose goes to standard error. The functions may be called from any thread.
#pragma once

#include <string_view>

#include "output/json.h"

namespace keyway::ctl {

// Records whether a part of the command has changed anything. The result is "changed" if any part has.
void RecordChange(bool has_changed);
// Adds the fields of an object to the JSON result. PrintJson() does the same during such a command.
void AddToResult(const Json& fields);
// Keeps the last error for the field "error".
void RecordError(std::string_view text);
// Sends the result line to standard error, because standard output has binary data.
void MoveResultToStderr();

// The entry point calls these two around the command. EndResult() prints the result, and returns the exit code.
void BeginResult(bool is_json);
int EndResult(int code);
// Returns whether the running command has a result.
bool IsResultPending();
// Returns whether standard output is reserved for a JSON result.
bool IsJsonResultPending();

}  // namespace keyway::ctl
