/* SPDX-License-Identifier: Apache-2.0
 *
 * @NAME@: renders a node's metrics as readable lines, served at /metrics on the client port:
 *
 *     keyway_requests_total{kind="put"} 1200
 *
 * keyway/observer.h defines the samples.
 *
 * The page is not in Prometheus's format, and label values are not escaped. A member serves only its first [[metrics]]
 * plugin, so put this one first only if nothing scrapes /metrics. */
#include <stdio.h>
#include <string.h>

#include "keyway/entry.h"
#include "keyway/observer.h"

enum { HISTOGRAM = 2 };

/* A longer line is truncated. */
struct line {
  char text[1024];
  size_t bytes;
};

static void add(struct line *line, const char *format, int bytes, const char *text) {
  const size_t room = sizeof line->text - 1 - line->bytes;
  const int written = snprintf(line->text + line->bytes, room, format, bytes, text);
  line->bytes += written > 0 && (size_t)written < room ? (size_t)written : 0;
}

static void add_value(struct line *line, const kw_sample *sample) {
  char value[64];
  double count = 0;
  for (size_t i = 0; sample->kind == HISTOGRAM && i <= sample->bound_count; ++i)
    count += (double)sample->buckets[i];
  if (sample->kind == HISTOGRAM) { /* For a histogram, print the count and the mean in seconds. */
    snprintf(value, sizeof value, " %.15g mean %.6g", count, count == 0 ? 0 : sample->sum / count);
  } else {
    snprintf(value, sizeof value, " %.15g", sample->value);
  }
  add(line, "%.*s", (int)sizeof value, value);
}

static int32_t render(kw_plugin *plugin, const kw_sample *samples, size_t sample_count, kw_writer *writer,
                      kw_error *error) {
  (void)plugin, (void)error;
  int32_t code = KW_OK;
  for (size_t i = 0; code == KW_OK && i < sample_count; ++i) {
    struct line line = {.bytes = 0};
    add(&line, "%.*s", 256, samples[i].name);
    for (size_t j = 0; j < samples[i].label_count; ++j) {
      const kw_field *const label = &samples[i].labels[j];
      add(&line, j == 0 ? "{%.*s" : ",%.*s", 256, label->key);
      add(&line, "=\"%.*s\"", (int)label->value.len, (const char *)label->value.ptr);
    }
    if (samples[i].label_count != 0) add(&line, "%.*s", 1, "}");
    add_value(&line, &samples[i]);
    line.text[line.bytes++] = '\n';
    code = writer->write(writer->self, (kw_slice){(const uint8_t *)line.text, line.bytes});
  }
  return code;
}

static const kw_observer TABLE = {.size = sizeof(kw_observer), .render = render};

/* The plugin has no state, so one static instance is enough. */
static int32_t start(kw_plugin *plugin, kw_error *error) { return (void)plugin, (void)error, KW_OK; }
static void end(kw_plugin *plugin) { (void)plugin; }
static const void *interface_of(kw_plugin *plugin, const char *interface_id) {
  (void)plugin;
  return strcmp(interface_id, KW_OBSERVER) == 0 ? &TABLE : NULL;
}
static kw_plugin instance = {sizeof instance, 0, NULL, start, end, end, interface_of};

static int32_t create(const kw_host *host, const kw_config_item *items, size_t item_count, kw_plugin **out,
                      kw_error *error) {
  (void)host, (void)items, (void)item_count, (void)error;
  *out = &instance;
  return KW_OK;
}

KW_PLUGIN(PLUGIN_ID, "@NAME@", "0.1.0", "Apache-2.0", "alpha", (KW_OBSERVER), (KW_LOG), .create = create)
