# SPDX-License-Identifier: Apache-2.0
# Writes the C++ file OUTPUT with VERSION and the commit of the source tree SOURCE. An unchanged file keeps its time stamp,
# so nothing is rebuilt.

# `git archive` replaces this placeholder (see .gitattributes), so a source tarball knows its commit too.
set(commit "$Format:%H$")
string(SUBSTRING "${commit}" 0 12 commit)
# Without this check, git would describe any repository that the tarball was unpacked in.
if(EXISTS ${SOURCE}/.git)
  execute_process(COMMAND git describe --always --dirty --abbrev=12 --exclude=* WORKING_DIRECTORY ${SOURCE}
    OUTPUT_VARIABLE commit OUTPUT_STRIP_TRAILING_WHITESPACE ERROR_QUIET)
endif()
if(NOT commit MATCHES "^[0-9a-f]+(-dirty)?$")
  set(commit unknown)
endif()

file(CONFIGURE OUTPUT ${OUTPUT} @ONLY CONTENT [[
namespace keyway {
extern const char kVersion[] = "@VERSION@";
extern const char kCommit[] = "@commit@";
}
]])
