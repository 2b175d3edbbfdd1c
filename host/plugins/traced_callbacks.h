// SPDX-License-Identifier: Apache-2.0
//
// Records the calls of callbacks that plugins pass to the host's services, as traced_plugin.h does for their tables.
// Any thread may use these functions. `plugin_id` is the descriptor's own pointer.
#pragma once

#include "keyway/connections.h"
#include "keyway/kernel.h"

namespace keyway {

// These replace done() with a function that restores it, and then calls it.
void TraceRequest(const char* plugin_id, kw_request* request);
void TraceCompletion(const char* plugin_id, kw_completion* completion);

// Notes which plugin the sink's deliver() belongs to.
void NoteWatchSink(const char* plugin_id, const kw_watch_sink& sink);
void DeliverTraced(const kw_watch_sink* sink, kw_delivery* delivery) noexcept;

// Returns the stand-in for `source`, which is the same until ForgetConnectionSource().
const kw_connection_source* TraceConnectionSource(const char* plugin_id, const kw_connection_source* source);
void ForgetConnectionSource(const kw_connection_source* source);

}  // namespace keyway
