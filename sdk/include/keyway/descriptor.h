/* SPDX-License-Identifier: Apache-2.0
 *
 * What a host demands of what a plugin says of itself: versions, ids, options, functions. One code for hosts and for
 * tools, so that none passes what another refuses.
 *
 * Each kw_check_ function tells every fault to `faults` (with no item, see kw_faults) and returns how many there are.
 * The pointers within must be sound: who does not trust a library calls these in a process of its own. */
#ifndef KEYWAY_DESCRIPTOR_H
#define KEYWAY_DESCRIPTOR_H

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "keyway/admission.h"
#include "keyway/authenticator.h"
#include "keyway/checker.h"
#include "keyway/connections.h"
#include "keyway/host.h"
#include "keyway/http.h"
#include "keyway/inner.h"
#include "keyway/kernel.h"
#include "keyway/keys.h"
#include "keyway/kv_store.h"
#include "keyway/live.h"
#include "keyway/log_store.h"
#include "keyway/observer.h"
#include "keyway/option.h"
#include "keyway/recorder.h"
#include "keyway/transport.h"

#ifdef __cplusplus
extern "C" {
#endif

enum {
  KW_PLUGINS_MAX = 32,        /* of one library */
  KW_CONFIG_FIELDS_MAX = 256, /* of one plugin */
  KW_IDS_MAX = 32             /* that it provides, and needs */
};
/* The first plugins had no check(). */
#define KW_DESCRIPTOR_BYTES_MIN offsetof(kw_descriptor, check)

__attribute__((format(printf, 2, 3))) static inline size_t kw_tell(const kw_faults *faults,
                                                                   const char *format, ...) {
  char text[512];
  va_list values;
  va_start(values, format);
  vsnprintf(text, sizeof text, format, values);
  va_end(values);
  faults->add(faults->self, NULL, text);
  return 1;
}

static inline int kw_has_id(const char *const *ids, const char *id) {
  for (size_t i = 0; ids != NULL && ids[i] != NULL && i < KW_IDS_MAX; ++i) {
    if (strcmp(ids[i], id) == 0) return 1;
  }
  return 0;
}

/* ---- versions and ids ----------------------------------------------------------------------------- */

/* The lowest minor that a plugin needs must be offered; majors are equal. */
static inline size_t kw_check_abi(const char *id, const char *version, uint32_t major, uint32_t minor,
                                  const kw_faults *faults) {
  char newer[96] = "";
  if (major == KW_ABI_MAJOR && minor <= KW_ABI_MINOR) return 0;
  if (major == KW_ABI_MAJOR) {
    snprintf(newer, sizeof newer, "a keywayd that offers ABI %u.%u or later, or ", major, minor);
  } else if (major > KW_ABI_MAJOR) {
    snprintf(newer, sizeof newer, "a keywayd of ABI major %u, or ", major);
  }
  return kw_tell(
      faults, "plugin %s %s needs ABI %u.%u, this keywayd offers %d.%d: use %sa %s built for ABI %d.%d", id,
      version, major, minor, KW_ABI_MAJOR, KW_ABI_MINOR, newer, id, KW_ABI_MAJOR, KW_ABI_MINOR);
}

static inline int kw_is_known_interface(const char *id) {
  static const char *const kKnown[] = {KW_KV_STORE, KW_LOG_STORE,        KW_TRANSPORT, KW_AUTHENTICATOR,
                                       KW_OBSERVER, KW_REQUEST_OBSERVER, KW_API,       KW_BACKUP,
                                       KW_CHECKER,  KW_HTTP_HANDLER,     KW_ADMISSION, KW_RECORDER,
                                       NULL};
  return kw_has_id(kKnown, id);
}

/* Services that a host can offer. KERNEL is granted to who provides API or BACKUP, SUPERVISOR to a CHECKER. */
static inline int kw_is_known_service(const char *id) {
  static const char *const kKnown[] = {KW_LOG,         KW_CLOCK,    KW_METRICS, KW_EXPOSITION,
                                       KW_SAMPLES,     KW_IDENTITY, KW_KERNEL,  KW_SUPERVISOR,
                                       KW_HTTP_MOUNTS, KW_INNER,    KW_KEYS,    KW_CONNECTIONS,
                                       NULL};
  return kw_has_id(kKnown, id);
}

/* ---- options -------------------------------------------------------------------------------------- */

/* A key that means something to the host in the section of a plugin. */
typedef struct kw_host_key {
  const char *key;
  const char *interface_id; /* of whom; NULL: of every plugin */
  const char *type;         /* that an option of this name must have; NULL: there can be none */
  const char *meaning;
} kw_host_key;

static const kw_host_key kw_host_keys[] = {
    {"plugin", NULL, NULL, "names the plugin of a section"},
    {"dir", NULL, "path", "is the directory for the plugin's files, which the host sets by default"},
    {"max_request_bytes", KW_API, "bytes", "defaults to limits.request_bytes_max"},
    {"listen_urls", KW_TRANSPORT, NULL, "is given to listen() and check()"},
    {"member_urls", KW_TRANSPORT, NULL, "is given to check()"},
    {"tls_roles", KW_AUTHENTICATOR, NULL, "is given to check()"},
};

/* That of the host with this name, or NULL. */
static inline const kw_host_key *kw_find_host_key(const char *key, const char *const *provides) {
  for (size_t i = 0; i < sizeof kw_host_keys / sizeof *kw_host_keys; ++i) {
    const kw_host_key *const own = &kw_host_keys[i];
    if (strcmp(own->key, key) == 0 && (own->interface_id == NULL || kw_has_id(provides, own->interface_id))) {
      return own;
    }
  }
  return NULL;
}

/* Whether the option is a path with an empty default. Its value is empty unless the user gives a path. */
static inline int kw_is_optional_path(const kw_config_field *field) {
  return strcmp(field->type, "path") == 0 && field->fallback != NULL &&
         (field->fallback[0] == '\0' || strcmp(field->fallback, "\"\"") == 0);
}

static inline size_t kw_check_field(const kw_descriptor *plugin, size_t index, const kw_faults *faults) {
  const kw_config_field *const field = &plugin->fields[index];
  kw_option_type type;
  if (field->key == NULL || *field->key == '\0' || field->type == NULL) {
    return kw_tell(faults, "%s: option %zu of the schema has no key or type", plugin->id, index);
  }
  for (size_t i = 0; i < index; ++i) {
    if (plugin->fields[i].key != NULL && strcmp(plugin->fields[i].key, field->key) == 0) {
      return kw_tell(faults, "%s: the option %s is in the schema twice", plugin->id, field->key);
    }
  }
  if (!kw_parse_option_type(field->type, &type)) {
    return kw_tell(faults,
                   "%s: the option %s has the unknown type \"%s\"; kw_config_field in abi.h lists them",
                   plugin->id, field->key, field->type);
  }
  /* The first plugins predate these rules. The host's value takes the place of their default. */
  const kw_host_key *const own =
      plugin->size > KW_DESCRIPTOR_BYTES_MIN ? kw_find_host_key(field->key, plugin->provides) : NULL;
  if (own != NULL && own->type == NULL) {
    return kw_tell(faults, "%s: the option %s has a name that the host reserves: it %s; rename the option",
                   plugin->id, field->key, own->meaning);
  }
  if (own != NULL && strncmp(field->type, own->type, strlen(own->type)) != 0) {
    return kw_tell(
        faults,
        "%s: the option %s %s, so its type is %s, not %s; rename the option if it has another meaning",
        plugin->id, field->key, own->meaning, own->type, field->type);
  }
  if (own != NULL && field->fallback != NULL) {
    return kw_tell(faults, "%s: the option %s %s, so the plugin's default is never used: remove the default",
                   plugin->id, field->key, own->meaning);
  }
  if (field->fallback == NULL || kw_is_optional_path(field) || kw_is_option_default(&type, field->fallback)) return 0;
  return kw_tell(faults, "%s: the default of the option %s, %s, is not a valid value of type %s", plugin->id,
                 field->key, field->fallback, field->type);
}

/* The live options of a plugin whose schema is valid. */
static inline size_t kw_check_live_options(const kw_descriptor *plugin, const kw_faults *faults) {
  size_t count = 0;
  for (const kw_live_option *live = kw_live_options(plugin); live != NULL && live->key != NULL; ++live) {
    const char *type = NULL;
    for (size_t i = 0; i < plugin->field_count; ++i) {
      if (strcmp(plugin->fields[i].key, live->key) == 0) type = plugin->fields[i].type;
    }
    if (type == NULL) {
      return count + kw_tell(faults, "%s: the live option %s is not in the schema", plugin->id, live->key);
    }
    if (kw_find_live_option(plugin, live->key) != live) {
      return count + kw_tell(faults, "%s: the live option %s is listed twice", plugin->id, live->key);
    }
    if ((live->flags & KW_LIVE_CLUSTER) != 0 && (strcmp(type, "secret") == 0 || strcmp(type, "path") == 0)) {
      count += kw_tell(faults, "%s: the option %s is a %s and cannot be a cluster setting: remove KW_LIVE_CLUSTER",
                       plugin->id, live->key, type);
    }
  }
  return count;
}

/* ---- functions ------------------------------------------------------------------------------------ */

/* One that a table must have: always, or if `caps` of the table has that bit. */
typedef struct kw_mandatory {
  const char *interface_id, *name;
  size_t offset;
  uint32_t caps, reserved;
} kw_mandatory;

#define KW_MANDATORY(id, table, function, caps) \
  { id, #function, offsetof(table, function), caps, 0 }
static const kw_mandatory kw_mandatory_functions[] = {
    KW_MANDATORY(KW_KV_STORE, kw_kv_store, write, 0),
    KW_MANDATORY(KW_KV_STORE, kw_kv_store, sync, 0),
    KW_MANDATORY(KW_KV_STORE, kw_kv_store, view_open, 0),
    KW_MANDATORY(KW_KV_STORE, kw_kv_store, view_close, 0),
    KW_MANDATORY(KW_KV_STORE, kw_kv_store, get, 0),
    KW_MANDATORY(KW_KV_STORE, kw_kv_store, cursor_open, 0),
    KW_MANDATORY(KW_KV_STORE, kw_kv_store, cursor_next, 0),
    KW_MANDATORY(KW_KV_STORE, kw_kv_store, cursor_close, 0),
    KW_MANDATORY(KW_KV_STORE, kw_kv_store, stats, 0),
    KW_MANDATORY(KW_KV_STORE, kw_kv_store, checkpoint, KW_KV_CAP_CHECKPOINT),
    KW_MANDATORY(KW_KV_STORE, kw_kv_store, reclaim, KW_KV_CAP_RECLAIM),
    KW_MANDATORY(KW_LOG_STORE, kw_log_store, recover, 0),
    KW_MANDATORY(KW_LOG_STORE, kw_log_store, append, 0),
    KW_MANDATORY(KW_LOG_STORE, kw_log_store, read, 0),
    KW_MANDATORY(KW_LOG_STORE, kw_log_store, truncate_prefix, 0),
    KW_MANDATORY(KW_LOG_STORE, kw_log_store, reset, 0),
    KW_MANDATORY(KW_TRANSPORT, kw_transport, listen, 0),
    KW_MANDATORY(KW_TRANSPORT, kw_transport, set_peers, 0),
    KW_MANDATORY(KW_TRANSPORT, kw_transport, send, 0),
    KW_MANDATORY(KW_TRANSPORT, kw_transport, stats, 0),
    KW_MANDATORY(KW_AUTHENTICATOR, kw_authenticator, authenticate, KW_KNOWS(KW_EVIDENCE_END) - 1),
    KW_MANDATORY(KW_AUTHENTICATOR, kw_authenticator, tls, KW_KNOWS(KW_EVIDENCE_X509)),
    KW_MANDATORY(KW_AUTHENTICATOR, kw_authenticator, seal, KW_KNOWS(KW_EVIDENCE_PASSWORD)),
    KW_MANDATORY(KW_AUTHENTICATOR, kw_authenticator, issue_token, KW_KNOWS(KW_EVIDENCE_TOKEN)),
    KW_MANDATORY(KW_AUTHENTICATOR, kw_authenticator, login, KW_AUTH_LOGIN),
    KW_MANDATORY(KW_OBSERVER, kw_observer, render, 0),
    KW_MANDATORY(KW_REQUEST_OBSERVER, kw_request_observer, observe, 0),
    KW_MANDATORY(KW_HTTP_HANDLER, kw_http_handler, handle, 0),
    KW_MANDATORY(KW_RECORDER, kw_recorder, open, 0),
    KW_MANDATORY(KW_RECORDER, kw_recorder, note_event, 0),
    KW_MANDATORY(KW_RECORDER, kw_recorder, note_usage, 0),
    KW_MANDATORY(KW_RECORDER, kw_recorder, query, 0),
    KW_MANDATORY(KW_ADMISSION, kw_admission, admit, 0),
    KW_MANDATORY(KW_CHECKER, kw_checker, create, 0),
    KW_MANDATORY(KW_LIVE, kw_live, apply, 0),
};
#undef KW_MANDATORY

/* What every table begins with. */
typedef struct kw_table_head {
  uint32_t size, caps;
} kw_table_head;

/* Both sides of a function pointer are the same size, so its bytes tell whether it is NULL. */
static inline int kw_has_function(const void *table, size_t offset) {
  void *function = NULL;
  uint32_t size = 0;
  memcpy(&size, table, sizeof size);
  if (size >= offset + sizeof function) memcpy(&function, (const char *)table + offset, sizeof function);
  return function != NULL;
}

static inline size_t kw_check_least(const char *id, const char *name, uint64_t value, uint64_t min,
                                    const kw_faults *faults) {
  if (value >= min) return 0;
  return kw_tell(faults, "%s: %s is %llu, at least %llu is needed", id, name, (unsigned long long)value,
                 (unsigned long long)min);
}

/* The mount path and the headers of a table that has handle(). */
static inline size_t kw_check_http_handler(const kw_http_handler *handler, const kw_faults *faults) {
  const char *const name_bytes = "abcdefghijklmnopqrstuvwxyz0123456789-";
  const char *const path = handler->mount_path == NULL ? "" : handler->mount_path;
  const size_t name_length = *path == '/' ? strspn(path + 1, name_bytes) : 0;
  if (name_length == 0 || strcmp(path + 1 + name_length, "/") != 0) {
    return kw_tell(faults, "%s: mount_path is \"%s\", and must have the form /NAME/", KW_HTTP_HANDLER, path);
  }
  for (size_t i = 0; i < handler->header_count; ++i) {
    const kw_field *const header = &handler->headers[i];
    int is_valid =
        header->key != NULL && *header->key != '\0' && header->key[strspn(header->key, name_bytes)] == '\0';
    for (size_t at = 0; at < header->value.len; ++at) {
      if (header->value.ptr[at] < 0x20 || header->value.ptr[at] > 0x7e) is_valid = 0;
    }
    if (is_valid) continue;
    return kw_tell(faults, "%s: header %zu needs a lower-case name and a printable ASCII value",
                   KW_HTTP_HANDLER, i);
  }
  return 0;
}

/* The table that get() gave for an interface, which may be NULL. */
static inline size_t kw_check_table(const char *interface_id, const void *table, const kw_faults *faults) {
  const uint64_t entry_bytes_max = 4u << 20; /* one full Raft entry in a frame, one record in a store */
  kw_table_head head = {0, 0};
  size_t count = 0;
  if (strcmp(interface_id, KW_API) == 0 || strcmp(interface_id, KW_BACKUP) == 0)
    return 0; /* They have none. */
  if (table == NULL) return kw_tell(faults, "%s: get() gave no table", interface_id);
  memcpy(&head.size, table, sizeof head.size);
  if (head.size < sizeof head) return kw_tell(faults, "%s: the table has no size", interface_id);
  memcpy(&head, table, sizeof head);
  if (strcmp(interface_id, KW_AUTHENTICATOR) == 0 && head.caps == 0) head.caps = KW_KNOWS(KW_EVIDENCE_X509);
  for (size_t i = 0; i < sizeof kw_mandatory_functions / sizeof *kw_mandatory_functions; ++i) {
    const kw_mandatory *const must = &kw_mandatory_functions[i];
    if (strcmp(must->interface_id, interface_id) != 0 || (must->caps != 0 && (must->caps & head.caps) == 0) ||
        kw_has_function(table, must->offset)) {
      continue;
    }
    if (strcmp(interface_id, KW_ADMISSION) == 0 && kw_has_function(table, offsetof(kw_admission, authorize))) {
      continue; /* A policy needs no admit(). */
    }
    count += kw_tell(faults, "%s: the mandatory function %s is missing%s", interface_id, must->name,
                     must->caps == 0 ? "" : ", which caps promise");
  }
  if (count != 0) return count;
  if (strcmp(interface_id, KW_HTTP_HANDLER) == 0)
    return kw_check_http_handler((const kw_http_handler *)table, faults);
  if (strcmp(interface_id, KW_KV_STORE) == 0) {
    const kw_kv_store *const store = (const kw_kv_store *)table;
    count += kw_check_least(interface_id, "key_bytes_max", store->key_bytes_max, 511, faults);
    count += kw_check_least(interface_id, "value_bytes_max", store->value_bytes_max, entry_bytes_max, faults);
  } else if (strcmp(interface_id, KW_AUTHENTICATOR) == 0) {
    const uint32_t needed = KW_AUTH_CHAINS | KW_KNOWS(KW_EVIDENCE_TOKEN);
    if ((head.caps & KW_AUTH_TOKEN_AS_PASSWORD) != 0 && (head.caps & needed) != needed) {
      count += kw_tell(faults, "%s: KW_AUTH_TOKEN_AS_PASSWORD needs KW_AUTH_CHAINS and tokens in caps", interface_id);
    }
    if ((head.caps & KW_AUTH_LOGIN) != 0 && (head.caps & KW_KNOWS(KW_EVIDENCE_PASSWORD)) != 0) {
      count += kw_tell(faults, "%s: caps has both KW_AUTH_LOGIN and passwords; remove one", interface_id);
    }
  } else if (strcmp(interface_id, KW_TRANSPORT) == 0) {
    const kw_transport *const transport = (const kw_transport *)table;
    count +=
        kw_check_least(interface_id, "frame_bytes_max", transport->frame_bytes_max, entry_bytes_max, faults);
  }
  return count;
}

/* What create() gave, which may be NULL. */
static inline size_t kw_check_instance(const kw_plugin *plugin, const kw_faults *faults) {
  if (plugin == NULL || plugin->size < sizeof(kw_plugin)) return kw_tell(faults, "create() gave no instance");
  const char *const missing = plugin->start == NULL     ? "start"
                              : plugin->stop == NULL    ? "stop"
                              : plugin->destroy == NULL ? "destroy"
                              : plugin->get == NULL     ? "get"
                                                        : NULL;
  return missing == NULL ? 0 : kw_tell(faults, "kw_plugin: the mandatory function %s is missing", missing);
}

/* ---- descriptor and entry ------------------------------------------------------------------------- */

static inline size_t kw_check_needs(const kw_descriptor *plugin, const kw_faults *faults) {
  const char *const *const provides = plugin->provides;
  size_t count = 0;
  for (size_t i = 0; plugin->needs != NULL && plugin->needs[i] != NULL && i < KW_IDS_MAX; ++i) {
    const char *const need = plugin->needs[i];
    if (!kw_is_known_service(need)) {
      count += kw_tell(faults, "%s needs the host service %s, which this keywayd does not offer", plugin->id,
                       need);
    } else if (strcmp(need, KW_KERNEL) == 0 && !kw_has_id(provides, KW_API) &&
               !kw_has_id(provides, KW_BACKUP)) {
      count += kw_tell(faults, "%s needs " KW_KERNEL ", which is granted to [[api]] and [backup] only",
                       plugin->id);
    } else if (strcmp(need, KW_INNER) == 0 && !kw_has_id(provides, KW_KV_STORE) &&
               !kw_has_id(provides, KW_LOG_STORE)) {
      count += kw_tell(faults, "%s needs " KW_INNER ", but only storage and log plugins can wrap another one",
                       plugin->id);
    }
  }
  return count;
}

static inline size_t kw_check_descriptor(const kw_descriptor *plugin, const kw_faults *faults) {
  if (plugin == NULL || plugin->size < KW_DESCRIPTOR_BYTES_MIN) {
    return kw_tell(faults, "a descriptor is missing or too small");
  }
  if (plugin->id == NULL || *plugin->id == '\0' || plugin->version == NULL) {
    return kw_tell(faults, "a descriptor has no id or version");
  }
  size_t count = kw_check_abi(plugin->id, plugin->version, plugin->abi_major, plugin->abi_minor, faults);
  if (count != 0) return count; /* What follows may mean something else there. */
  if (plugin->create == NULL)
    count += kw_tell(faults, "%s: the descriptor has no create function", plugin->id);
  /* A plugin may also provide interfaces that are newer than this host, but not only such. */
  int is_known = 0;
  for (size_t i = 0; plugin->provides != NULL && plugin->provides[i] != NULL && i < KW_IDS_MAX; ++i) {
    is_known |= kw_is_known_interface(plugin->provides[i]);
  }
  if (!is_known) count += kw_tell(faults, "%s: provides no interface that this keywayd knows", plugin->id);
  count += kw_check_needs(plugin, faults);
  if (plugin->field_count > KW_CONFIG_FIELDS_MAX || (plugin->field_count != 0 && plugin->fields == NULL)) {
    return count + kw_tell(faults, "%s: the descriptor has no valid option schema", plugin->id);
  }
  for (size_t i = 0; i < plugin->field_count; ++i) count += kw_check_field(plugin, i, faults);
  return count != 0 ? count : kw_check_live_options(plugin, faults);
}

/* The value of a key in the text of a manifest; NULL if it is not there. */
static inline kw_slice kw_manifest_value(const char *text, const char *key) {
  for (kw_slice rest = kw_text(text); rest.len != 0;) {
    const size_t end = kw_text_find(rest, ";");
    const kw_slice pair = {rest.ptr, end};
    const size_t equals = kw_text_find(pair, "=");
    const kw_slice name = {pair.ptr, equals};
    if (equals != pair.len && kw_text_is(name, key)) return kw_text_behind(pair, equals + 1);
    rest = kw_text_behind(rest, end == rest.len ? end : end + 1);
  }
  const kw_slice none = {NULL, 0};
  return none;
}

/* Whether a manifest (its text, see manifest.h) says what the descriptor does. */
static inline size_t kw_check_manifest(const char *text, const kw_descriptor *plugin,
                                       const kw_faults *faults) {
  static const char *const kKeys[] = {"id", "version", "abi", "license", "stability", "provides", "needs"};
  const char *const *const lists[] = {plugin->provides, plugin->needs};
  char abi[16], joined[2][2048] = {"", ""};
  snprintf(abi, sizeof abi, "%u.%u", plugin->abi_major, plugin->abi_minor);
  for (size_t list = 0; list < 2; ++list) {
    size_t used = 0;
    for (size_t i = 0; lists[list] != NULL && lists[list][i] != NULL && used < sizeof joined[list]; ++i) {
      used += (size_t)snprintf(joined[list] + used, sizeof joined[list] - used, "%s%s", i == 0 ? "" : ",",
                               lists[list][i]);
    }
  }
  const char *const own[] = {plugin->id,        plugin->version, abi,      plugin->license,
                             plugin->stability, joined[0],       joined[1]};
  for (size_t i = 0; i < sizeof own / sizeof *own; ++i) {
    const kw_slice said = kw_manifest_value(text, kKeys[i]);
    const char *const is = own[i] == NULL ? "" : own[i];
    if (said.len == strlen(is) && (said.len == 0 || memcmp(said.ptr, is, said.len) == 0)) continue;
    return kw_tell(faults, "its manifest says %s=%.*s, its descriptor %s", kKeys[i], (int)said.len,
                   said.len == 0 ? "" : (const char *)said.ptr, is);
  }
  return 0;
}

/* The manifests of a library against all its descriptors, which were checked. */
static inline size_t kw_check_manifests(const char *const *texts, size_t text_count, const kw_entry *entry,
                                        const kw_faults *faults) {
  size_t count = 0;
  if (text_count == 0 || text_count != entry->plugin_count) {
    return kw_tell(faults, "it has %zu manifests and %zu descriptors", text_count, entry->plugin_count);
  }
  for (size_t i = 0; i < entry->plugin_count; ++i) {
    const char *own = texts[0]; /* With one plugin the ids themselves are compared. */
    for (size_t j = 0; j < text_count; ++j) {
      if (kw_text_is(kw_manifest_value(texts[j], "id"), entry->plugins[i]->id)) own = texts[j];
    }
    count += kw_check_manifest(own, entry->plugins[i], faults);
  }
  return count;
}

/* What the entry function of a library gave, with all its descriptors. */
static inline size_t kw_check_entry(const kw_entry *entry, const kw_faults *faults) {
  if (entry == NULL || entry->size < sizeof(kw_entry))
    return kw_tell(faults, "its entry function returned NULL or a kw_entry whose size is too small");
  /* Minor versions are the descriptors' matter. */
  size_t count = kw_check_abi("library", "entry", entry->abi_major, 0, faults);
  if (count != 0) return count;
  if (entry->plugins == NULL || entry->plugin_count == 0 || entry->plugin_count > KW_PLUGINS_MAX) {
    return kw_tell(faults, "its kw_entry lists no plugins, or more than KW_PLUGINS_MAX");
  }
  for (size_t i = 0; i < entry->plugin_count; ++i) count += kw_check_descriptor(entry->plugins[i], faults);
  return count;
}

#ifdef __cplusplus
}
#endif
#endif /* KEYWAY_DESCRIPTOR_H */
