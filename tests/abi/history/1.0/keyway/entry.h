/* SPDX-License-Identifier: Apache-2.0
 *
 * The entry of a library with one plugin, in C: manifest, descriptor and entry function from the same words. In C++
 * there is keyway/entry.hpp.
 *
 *   KW_PLUGIN(org_example_kv, "org.example.kv", "0.1.0", "MIT", "alpha", (KW_KV_STORE), (KW_LOG, KW_CLOCK),
 *             .fields = fields, .field_count = 2, .create = create)
 *
 * That is: a C identifier, unique among the plugins of one static link; id, version, SPDX licence and stability; the
 * interfaces that it provides and the services that it needs, each up to eight string literals in brackets; and what
 * else kw_descriptor has, by name. */
#ifndef KEYWAY_ENTRY_H
#define KEYWAY_ENTRY_H

#include "keyway/abi.h"

/* The lowest minor version of the ABI that the plugin can run with. To be defined before this is included, by one
 * that cannot do without what came later. */
#ifndef KW_PLUGIN_ABI_MINOR
#define KW_PLUGIN_ABI_MINOR 0
#endif

#define KW_PLUGIN(name, id_, version_, license_, stability_, provides_, needs_, ...)                        \
  KW_PLUGIN_MANIFEST("id=" id_ ";version=" version_ ";abi=" KW_TEXT_(KW_ABI_MAJOR) "." KW_TEXT_(            \
      KW_PLUGIN_ABI_MINOR) ";license=" license_ ";stability=" stability_ ";provides=" KW_JOIN_ provides_    \
                           ";needs=" KW_JOIN_ needs_);                                                      \
  KW_PLUGIN_ENTRY(name) {                                                                                   \
    static const char *const kw_provides[10] = KW_LIST_ provides_, *const kw_needs[10] = KW_LIST_ needs_;   \
    static const kw_descriptor kw_plugin_descriptor = {.size = sizeof(kw_descriptor),                       \
                                                       .abi_major = KW_ABI_MAJOR,                           \
                                                       .abi_minor = KW_PLUGIN_ABI_MINOR,                    \
                                                       .id = id_,                                           \
                                                       .version = version_,                                 \
                                                       .license = license_,                                 \
                                                       .stability = stability_,                             \
                                                       .provides = kw_provides + 1,                         \
                                                       .needs = kw_needs + 1,                               \
                                                       __VA_ARGS__};                                        \
    static const kw_descriptor *const kw_plugins[] = {&kw_plugin_descriptor};                               \
    static const kw_entry kw_plugin_entry_ = {sizeof(kw_entry), KW_ABI_MAJOR, KW_ABI_MINOR, kw_plugins, 1}; \
    return &kw_plugin_entry_;                                                                               \
  }

#define KW_TEXT_(number) KW_TEXT_OF_(number)
#define KW_TEXT_OF_(number) #number
/* From the second place on, so that a list may be empty; the rest of the array is NULL. */
#define KW_LIST_(...) \
  { NULL, __VA_ARGS__ }
/* "a", "b" becomes "a" "," "b". */
#define KW_JOIN_(...) KW_GLUE_(KW_JOIN_, KW_COUNT_(__VA_ARGS__))(__VA_ARGS__)
#define KW_GLUE_(a, b) KW_GLUE_OF_(a, b)
#define KW_GLUE_OF_(a, b) a##b
#define KW_COUNT_(...) KW_NINTH_(__VA_ARGS__, 8, 7, 6, 5, 4, 3, 2, 1, 0)
#define KW_NINTH_(a, b, c, d, e, f, g, h, ninth, ...) ninth
#define KW_JOIN_1(a) a
#define KW_JOIN_2(a, ...) a "," KW_JOIN_1(__VA_ARGS__)
#define KW_JOIN_3(a, ...) a "," KW_JOIN_2(__VA_ARGS__)
#define KW_JOIN_4(a, ...) a "," KW_JOIN_3(__VA_ARGS__)
#define KW_JOIN_5(a, ...) a "," KW_JOIN_4(__VA_ARGS__)
#define KW_JOIN_6(a, ...) a "," KW_JOIN_5(__VA_ARGS__)
#define KW_JOIN_7(a, ...) a "," KW_JOIN_6(__VA_ARGS__)
#define KW_JOIN_8(a, ...) a "," KW_JOIN_7(__VA_ARGS__)

#endif /* KEYWAY_ENTRY_H */
