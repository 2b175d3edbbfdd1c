/* SPDX-License-Identifier: Apache-2.0
 *
 * Finds the manifests of a plugin library (KW_PLUGIN_MANIFEST) in its file, without loading it. Every offset and
 * size of the file is untrusted: it is used only to read, and with a maximum. */
#ifndef KEYWAY_MANIFEST_H
#define KEYWAY_MANIFEST_H

#include <elf.h>
#include <string.h>

#include "keyway/abi.h"

#ifdef __cplusplus
extern "C" {
#endif

enum { KW_MANIFEST_BYTES_MAX = 8192, KW_ELF_HEADERS_MAX = 4096, KW_ELF_NOTES_MAX = 256 };

/* All pointers are [call]. */
typedef struct kw_manifest_reader {
  void *self;
  /* Fills `out` with the bytes of the file from `offset` on; 0 if there are not that many. */
  int (*read)(void *self, uint64_t offset, void *out, size_t bytes);
  /* Takes the text of a manifest, which ends with a NUL. */
  void (*found)(void *self, const char *text);
} kw_manifest_reader;

/* The notes of one section or segment, each padded to `align`. Returns how many were manifests. */
static inline size_t kw_read_notes(const kw_manifest_reader *reader, uint64_t at, uint64_t bytes,
                                   uint64_t align) {
  const uint64_t pad = align == 8 ? 7 : 3;
  size_t count = 0;
  Elf64_Nhdr note;
  for (int i = 0; i < KW_ELF_NOTES_MAX && bytes >= sizeof note; ++i) {
    if (!reader->read(reader->self, at, &note, sizeof note)) break;
    const uint64_t name_bytes = (note.n_namesz + pad) & ~pad, text_bytes = (note.n_descsz + pad) & ~pad;
    char owner[sizeof KW_MANIFEST_OWNER];
    char text[KW_MANIFEST_BYTES_MAX + 1];
    if (name_bytes + note.n_descsz > bytes - sizeof note) break;
    if (note.n_type == KW_MANIFEST_TYPE && note.n_namesz == sizeof owner &&
        note.n_descsz <= KW_MANIFEST_BYTES_MAX &&
        reader->read(reader->self, at + sizeof note, owner, sizeof owner) &&
        memcmp(owner, KW_MANIFEST_OWNER, sizeof owner) == 0 &&
        reader->read(reader->self, at + sizeof note + name_bytes, text, note.n_descsz)) {
      text[note.n_descsz] = '\0';
      reader->found(reader->self, text);
      count += 1;
    }
    const uint64_t all = sizeof note + name_bytes + text_bytes;
    if (all >= bytes) break;
    at += all;
    bytes -= all;
  }
  return count;
}

/* Returns NULL, also if there is none, or what is wrong with the file [static]. */
static inline const char *kw_read_manifests(const kw_manifest_reader *reader) {
  Elf64_Ehdr header;
  size_t count = 0;
  if (!reader->read(reader->self, 0, &header, sizeof header)) return "shorter than an ELF header";
  if (memcmp(header.e_ident, ELFMAG, SELFMAG) != 0) return "not an ELF file";
  if (header.e_ident[EI_CLASS] != ELFCLASS64 || header.e_ident[EI_DATA] != ELFDATA2LSB) {
    return "not a 64-bit little-endian ELF file";
  }
  /* Section headers survive `strip`; without them there are the segments. */
  for (int i = 0; i < header.e_shnum && i < KW_ELF_HEADERS_MAX; ++i) {
    Elf64_Shdr section;
    const uint64_t at = header.e_shoff + (uint64_t)i * sizeof section;
    if (header.e_shentsize != sizeof section || !reader->read(reader->self, at, &section, sizeof section))
      break;
    if (section.sh_type != SHT_NOTE) continue;
    count += kw_read_notes(reader, section.sh_offset, section.sh_size, section.sh_addralign);
  }
  for (int i = 0; count == 0 && i < header.e_phnum && i < KW_ELF_HEADERS_MAX; ++i) {
    Elf64_Phdr segment;
    const uint64_t at = header.e_phoff + (uint64_t)i * sizeof segment;
    if (header.e_phentsize != sizeof segment || !reader->read(reader->self, at, &segment, sizeof segment))
      break;
    if (segment.p_type != PT_NOTE) continue;
    count += kw_read_notes(reader, segment.p_offset, segment.p_filesz, segment.p_align);
  }
  return NULL;
}

#ifdef __cplusplus
}
#endif
#endif /* KEYWAY_MANIFEST_H */
