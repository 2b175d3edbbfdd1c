// SPDX-License-Identifier: Apache-2.0
//
// The entry of a library with one plugin kind: descriptor, manifest and entry function, each thing said once.
//
//   constexpr const char* kProvides[] = {KW_KV_STORE, nullptr};
//   constexpr const char* kNeeds[] = {KW_LOG, nullptr};
//   constexpr kw_config_field kFields[] = {{"dir", "path", nullptr, "Directory of the store."}};
//   constexpr kw_descriptor kDescriptor =
//       Describe<MyPlugin>({"org.example.kv", "0.1.0", "MIT", "alpha"}, kProvides, kNeeds, kFields);
//   ...
//   KEYWAY_PLUGIN(org_example_kv, my_namespace::kDescriptor)  // Outside of every namespace.
#pragma once

#include "keyway/abi.h"
#include "keyway/lifecycle.hpp"

namespace keyway {

struct About {
  const char* id;
  const char* version;    // Semantic.
  const char* license;    // SPDX
  const char* stability;  // "alpha", "beta" or "stable"
};

// `T` is a class as in lifecycle.hpp; the lists end with a NULL.
template <typename T, size_t kFieldCount>
constexpr kw_descriptor Describe(const About& about, const char* const* provides, const char* const* needs,
                                 const kw_config_field (&fields)[kFieldCount]) {
  return {sizeof(kw_descriptor),  KW_ABI_MAJOR, 0,     about.id, about.version, about.license,
          about.stability,        provides,     needs, fields,   kFieldCount,   Lifecycle<T>::Create,
          Lifecycle<T>::CheckOf()};
}
// One without options.
template <typename T>
constexpr kw_descriptor Describe(const About& about, const char* const* provides, const char* const* needs) {
  return {sizeof(kw_descriptor),
          KW_ABI_MAJOR,
          0,
          about.id,
          about.version,
          about.license,
          about.stability,
          provides,
          needs,
          nullptr,
          0,
          Lifecycle<T>::Create,
          Lifecycle<T>::CheckOf()};
}

// The manifest's text (see KW_PLUGIN_MANIFEST) as a descriptor says it, with its NUL, a character at a time.
template <typename Put>
constexpr void WriteManifest(const kw_descriptor& descriptor, Put put) {
  const auto text = [&](const char* part) {
    for (; *part != '\0'; ++part) put(*part);
  };
  const auto number = [&](uint32_t value) {
    if (value >= 10) put(static_cast<char>('0' + value / 10 % 10));
    put(static_cast<char>('0' + value % 10));
  };
  const auto list = [&](const char* const* parts) {
    for (size_t i = 0; parts[i] != nullptr; ++i) {
      if (i != 0) put(',');
      text(parts[i]);
    }
  };
  text("id="), text(descriptor.id);
  text(";version="), text(descriptor.version);
  text(";abi="), number(descriptor.abi_major), put('.'), number(descriptor.abi_minor);
  text(";license="), text(descriptor.license);
  text(";stability="), text(descriptor.stability);
  text(";provides="), list(descriptor.provides);
  text(";needs="), list(descriptor.needs);
  put('\0');
}

constexpr size_t ManifestBytes(const kw_descriptor& descriptor) {
  size_t bytes = 0;
  WriteManifest(descriptor, [&](char) { ++bytes; });
  return bytes;
}

// The ELF note.
template <size_t kBytes>
struct ManifestNote {
  uint32_t name_bytes = sizeof KW_MANIFEST_OWNER, text_bytes = kBytes, type = KW_MANIFEST_TYPE;
  char name[8] = KW_MANIFEST_OWNER;
  char text[kBytes] = {};

  constexpr explicit ManifestNote(const kw_descriptor& descriptor) {
    size_t at = 0;
    WriteManifest(descriptor, [&](char one) { text[at++] = one; });
  }
};

}  // namespace keyway

// `name` is a C identifier, unique among the plugins of one static link; `descriptor` a constexpr one.
#define KEYWAY_PLUGIN(name, descriptor)                                                                    \
  __attribute__((section(KW_MANIFEST_SECTION), used,                                                       \
                 aligned(4))) static constexpr ::keyway::ManifestNote<::keyway::ManifestBytes(descriptor)> \
      kw_plugin_manifest_note(descriptor);                                                                 \
  KW_PLUGIN_ENTRY(name) { return ::keyway::SoleEntry<&descriptor>(); }
