// SPDX-License-Identifier: Apache-2.0
//
// Sections are read, not segments: a plugin has them even when it is stripped.
#include "plugin/elf_file.h"

#include <elf.h>
#include <link.h>
#include <stdlib.h>
#include <sys/wait.h>

#include <algorithm>
#include <cstdio>
#include <cstring>
#include <fstream>
#include <sstream>

#include "keyway/spawn.hpp"

namespace keyway::ctl {
namespace {

constexpr char kVersionOfGlibc[] = "GLIBC_2.";

class Reader {
 public:
  explicit Reader(std::string_view bytes) : bytes_(bytes) {}

  template <typename T>
  bool Read(uint64_t offset, T* out) const {
    if (offset > bytes_.size() || bytes_.size() - offset < sizeof(T)) return false;
    std::memcpy(out, bytes_.data() + offset, sizeof(T));
    return true;
  }
  // Of the string table `section`.
  std::string Text(const Elf64_Shdr& section, uint64_t offset) const {
    if (offset >= section.sh_size || section.sh_offset > bytes_.size()) return "";
    const std::string_view rest = bytes_.substr(section.sh_offset).substr(0, section.sh_size).substr(offset);
    return std::string(rest.substr(0, rest.find('\0')));
  }

 private:
  const std::string_view bytes_;
};

// What one section tells; `texts` is the string table that belongs to it.
void ReadDynamic(const Reader& reader, const Elf64_Shdr& section, const Elf64_Shdr& texts, ElfFile* out) {
  Elf64_Dyn entry;
  for (uint64_t at = 0; at < section.sh_size && reader.Read(section.sh_offset + at, &entry);
       at += sizeof entry) {
    if (entry.d_tag == DT_NULL) break;
    if (entry.d_tag == DT_NEEDED) out->needed.push_back(reader.Text(texts, entry.d_un.d_val));
    if (entry.d_tag == DT_RPATH || entry.d_tag == DT_RUNPATH)
      out->run_path = reader.Text(texts, entry.d_un.d_val);
    if (entry.d_tag == DT_TEXTREL || (entry.d_tag == DT_FLAGS && (entry.d_un.d_val & DF_TEXTREL) != 0)) {
      out->has_text_relocations = true;
    }
  }
}

void ReadSymbols(const Reader& reader, const Elf64_Shdr& section, const Elf64_Shdr& texts, ElfFile* out) {
  Elf64_Sym symbol;
  for (uint64_t at = 0; at < section.sh_size && reader.Read(section.sh_offset + at, &symbol);
       at += sizeof symbol) {
    // SHN_ABS: the name of a version, or a mark of the linker.
    if (symbol.st_shndx == SHN_UNDEF || symbol.st_shndx == SHN_ABS) continue;
    if (ELF64_ST_BIND(symbol.st_info) == STB_LOCAL) continue;
    out->exported.push_back(reader.Text(texts, symbol.st_name));
  }
}

void ReadVersions(const Reader& reader, const Elf64_Shdr& section, const Elf64_Shdr& texts, ElfFile* out) {
  Elf64_Verneed library;
  uint64_t at = section.sh_offset;
  for (uint32_t i = 0; i < section.sh_info && reader.Read(at, &library); ++i, at += library.vn_next) {
    Elf64_Vernaux version;
    uint64_t of = at + library.vn_aux;
    for (uint32_t j = 0; j < library.vn_cnt && reader.Read(of, &version); ++j, of += version.vna_next) {
      const std::string name = reader.Text(texts, version.vna_name);
      if (!name.starts_with(kVersionOfGlibc)) continue;
      const std::string number = name.substr(name.find('_') + 1);
      if (IsNewer(number, out->glibc)) out->glibc = number;
    }
  }
}

}  // namespace

bool IsNewer(std::string_view version, std::string_view than) {
  return ::strverscmp(std::string(version).c_str(), std::string(than).c_str()) > 0;
}

std::string ParseElf(std::string_view bytes, ElfFile* out) {
  const Reader reader(bytes);
  Elf64_Ehdr header;
  if (!reader.Read(0, &header) || std::memcmp(header.e_ident, ELFMAG, SELFMAG) != 0) return "not an ELF file";
  if (header.e_ident[EI_CLASS] != ELFCLASS64 || header.e_type != ET_DYN) return "not a 64-bit shared library";
  std::vector<Elf64_Shdr> sections(header.e_shnum);
  for (size_t i = 0; i < sections.size(); ++i) {
    if (!reader.Read(header.e_shoff + i * sizeof(Elf64_Shdr), &sections[i])) return "the file is truncated";
  }
  bool is_linked = false;
  for (const Elf64_Shdr& section : sections) {
    if (section.sh_link >= sections.size()) continue;
    const Elf64_Shdr& texts = sections[section.sh_link];
    if (section.sh_type == SHT_DYNAMIC) ReadDynamic(reader, section, texts, out);
    if (section.sh_type == SHT_DYNSYM) ReadSymbols(reader, section, texts, out);
    if (section.sh_type == SHT_GNU_verneed) ReadVersions(reader, section, texts, out);
    is_linked = is_linked || section.sh_type == SHT_DYNAMIC;
  }
  return is_linked ? "" : "the file has no dynamic section";
}

std::string ReadElf(const std::string& path, ElfFile* out) {
  std::ifstream file(path, std::ios::binary);
  std::stringstream bytes;
  if (!file || !(bytes << file.rdbuf())) return "cannot be read";
  return ParseElf(bytes.view(), out);
}

std::string FindMissing(const std::string& path, std::vector<std::string>* missing) {
  // The linker itself lists them, as ldd does; no code of the library runs.
  std::string linker;
  dl_iterate_phdr(
      [](dl_phdr_info* info, size_t, void* found) {
        const std::string_view name = info->dlpi_name;
        if (name.find("/ld-linux") != std::string_view::npos) *static_cast<std::string*>(found) = name;
        return 0;
      },
      &linker);
  if (linker.empty()) return "cannot find this machine's dynamic linker";
  char* const real = realpath(path.c_str(), nullptr);
  if (real == nullptr) return "cannot be read";
  const std::vector<std::string> words = {linker, real};
  free(real);
  int ends[2];
  if (pipe2(ends, O_CLOEXEC) != 0) return "the dynamic linker cannot be run";
  pid_t child = 0;
  const int error = SpawnProcess(
      words, {.variables = {"LD_TRACE_LOADED_OBJECTS=1"}, .output = ends[1], .errors = ends[1]}, &child);
  close(ends[1]);
  FILE* const pipe = error == 0 ? fdopen(ends[0], "r") : nullptr;
  if (pipe == nullptr) {
    close(ends[0]);
    return "the dynamic linker cannot be run";
  }
  char line[4096];
  while (std::fgets(line, sizeof line, pipe) != nullptr) {
    const std::string_view text = line;
    const size_t mark = text.find("not found");
    if (mark == std::string_view::npos) continue;
    const size_t arrow = text.find(" => ");
    std::string name(arrow < mark ? text.substr(0, arrow) : text.substr(0, text.size() - 1));
    name.erase(0, name.find_first_not_of("\t "));
    if (std::find(missing->begin(), missing->end(), name) == missing->end()) missing->push_back(name);
  }
  std::fclose(pipe);
  waitpid(child, nullptr, 0);
  return "";
}

}  // namespace keyway::ctl
