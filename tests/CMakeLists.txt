# SPDX-License-Identifier: Apache-2.0
# Tests that cross folders. The Python suites (integration, compat) are started by `make test`.
foreach(folder arch abi bench docs fuzz integration io_faults mutants/plugins runner sim mutants/kernel)
  if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${folder}/CMakeLists.txt)
    add_subdirectory(${folder})
  endif()
endforeach()
