// SPDX-License-Identifier: Apache-2.0
//
// The file of a bundled plugin in the complete archive. The plugin's code is in the executable that loads this file.
// dist/complete.py defines MANIFEST and EXPORT.
#include "keyway/abi.h"

#ifndef MANIFEST  // The linter reads this file alone.
#define MANIFEST ""
#define EXPORT kw_complete_archive_plugin_none
#endif

KW_PLUGIN_MANIFEST(MANIFEST);

const kw_entry* EXPORT(void);

KW_PLUGIN_ENTRY(bundled) { return EXPORT(); }
