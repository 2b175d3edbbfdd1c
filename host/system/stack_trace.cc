// SPDX-License-Identifier: Apache-2.0
#include "host/system/stack_trace.h"

#include <dlfcn.h>
#include <link.h>
#include <unistd.h>
#include <unwind.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <format>
#include <span>
#include <string>
#include <string_view>

#include "host/system/library_copies.h"
#include "kernel/base/log.h"
#include "layout/programs.h"
#include "supervision/faults.h"

namespace keyway {
namespace trace {
namespace {

using supervision::Line;

constexpr size_t kFramesMax = 32;
constinit Line program_path;

struct Frame {
  uintptr_t address = 0;
  uintptr_t offset = 0;
  std::string_view file = "-";
  std::span<const unsigned char> build_id;
};

std::span<const unsigned char> FindBuildId(const dl_phdr_info& library) {
  for (const auto& segment : std::span(library.dlpi_phdr, library.dlpi_phnum)) {
    if (segment.p_type != PT_NOTE) continue;
    const size_t mask = segment.p_align == 8 ? 7 : 3;
    // NOLINTNEXTLINE(performance-no-int-to-ptr)
    const auto* const notes = reinterpret_cast<const unsigned char*>(library.dlpi_addr + segment.p_vaddr);
    for (size_t at = 0; at + sizeof(Elf64_Nhdr) <= segment.p_memsz;) {
      const auto& note = *reinterpret_cast<const Elf64_Nhdr*>(notes + at);
      const size_t value = (at + sizeof note + note.n_namesz + mask) & ~mask;
      if (value + note.n_descsz > segment.p_memsz) break;
      if (note.n_type == NT_GNU_BUILD_ID && note.n_namesz == sizeof ELF_NOTE_GNU &&
          std::memcmp(notes + at + sizeof note, ELF_NOTE_GNU, sizeof ELF_NOTE_GNU) == 0) {
        return {notes + value, note.n_descsz};
      }
      at = (value + note.n_descsz + mask) & ~mask;
    }
  }
  return {};
}

int LocateFrame(dl_phdr_info* library, size_t /*size*/, void* out) {
  Frame& frame = *static_cast<Frame*>(out);
  const uintptr_t offset = frame.address - library->dlpi_addr;
  const auto has_frame = [&](const Elf64_Phdr& segment) {
    return segment.p_type == PT_LOAD && offset - segment.p_vaddr < segment.p_memsz;
  };
  if (std::ranges::none_of(std::span(library->dlpi_phdr, library->dlpi_phnum), has_frame)) return 0;
  frame.offset = offset;
  frame.file = *library->dlpi_name == '\0' ? program_path.text() : RemoveMirrorPrefix(library->dlpi_name);
  frame.build_id = FindBuildId(*library);
  return 1;
}

void AppendHex(Line* line, uintptr_t number, int digits_min) {
  std::array<char, 2 * sizeof number> digits{};
  *line << std::string_view(digits.data(), std::format_to(digits.data(), "{:0{}x}", number, digits_min));
}

_Unwind_Reason_Code WriteFrame(_Unwind_Context* context, void* counter) {
  size_t& count = *static_cast<size_t*>(counter);
  int is_interrupted = 0;
  const uintptr_t next = _Unwind_GetIPInfo(context, &is_interrupted);
  if (next == 0 || count == kFramesMax) return _URC_END_OF_STACK;
  // A return address follows the call, and may already belong to the next line or function.
  const uintptr_t address = is_interrupted != 0 ? next : next - 1;
  Frame frame = {.address = address, .offset = address};
  dl_iterate_phdr(&LocateFrame, &frame);
  Dl_info symbol = {};
  dladdr(reinterpret_cast<void*>(address), &symbol);  // NOLINT(performance-no-int-to-ptr)
  Line line;
  line << "#" << count++ << (frame.build_id.empty() ? " -" : " ");
  for (const unsigned char byte : frame.build_id) AppendHex(&line, byte, 2);
  AppendHex(&(line << " 0x"), frame.offset, 1);
  line << " " << std::string_view(symbol.dli_sname == nullptr ? "-" : symbol.dli_sname).substr(0, 300);
  WriteWithin(STDERR_FILENO, (line << " " << frame.file << "\n").text(), 10);
  return _URC_NO_REASON;
}

}  // namespace
}  // namespace trace

void PrepareStackTraces() { trace::program_path = trace::Line() << layout::FindRunningFile().native(); }

void WriteStackTrace() {
  size_t count = 0;
  _Unwind_Backtrace(&trace::WriteFrame, &count);
}

}  // namespace keyway
