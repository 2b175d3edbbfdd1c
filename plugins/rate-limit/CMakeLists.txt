# SPDX-License-Identifier: Apache-2.0
keyway_plugin(NAME rate-limit SOURCES plugin.cc limiter.cc rule_index.cc LIBS keyway_limits)

keyway_test(NAME rate_limit_test SOURCES limiter_test.cc LIBS rate-limit_static)
