// SPDX-License-Identifier: Apache-2.0
#include "host/system/last_words.h"

#include <dlfcn.h>
#include <execinfo.h>
#include <link.h>
#include <signal.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <charconv>
#include <cstdlib>
#include <cstring>
#include <exception>
#include <new>
#include <string_view>
#include <vector>

#include "host/plugins/host_services.h"
#include "keyway/checker.h"

namespace keyway {
namespace {

std::atomic<Logger*> last_logger{nullptr};

// A line that is put together without memory of the heap.
class Line {
 public:
  Line& operator<<(std::string_view part) {
    const size_t taken = std::min(part.size(), sizeof text_ - used_);
    std::memcpy(text_ + used_, part.data(), taken);
    used_ += taken;
    return *this;
  }
  Line& operator<<(size_t number) {
    char digits[24];
    return *this << std::string_view(digits, std::to_chars(digits, digits + sizeof digits, number).ptr);
  }
  std::string_view text() const { return {text_, used_}; }

 private:
  char text_[1024];
  size_t used_ = 0;
};

bool IsChecker(const kw_entry* entry) {
  for (const char* const* id = entry->plugins[0]->provides; *id != nullptr; ++id) {
    if (std::string_view(*id) == KW_CHECKER) return true;
  }
  return false;
}

// Where the libraries of plugins lie, but for the checker, which is on the stack wherever a plugin is called. Known
// before it is needed: after a crash the linker and the heap may be what is broken.
struct Library {
  uintptr_t begin, end;
  char path[256];
};
Library libraries[64];
std::atomic<size_t> library_count{0};

int AddLibrary(dl_phdr_info* info, size_t, void* all) {
  Library library = {UINTPTR_MAX, 0, ""};
  const std::string_view path = info->dlpi_name;
  if (path.empty() || path.size() >= sizeof library.path) return 0;
  path.copy(library.path, path.size());
  for (size_t i = 0; i < info->dlpi_phnum; ++i) {
    const auto& segment = info->dlpi_phdr[i];
    if (segment.p_type != PT_LOAD) continue;
    const uintptr_t begin = info->dlpi_addr + segment.p_vaddr;
    library.begin = std::min(library.begin, begin);
    library.end = std::max(library.end, begin + segment.p_memsz);
  }
  static_cast<std::vector<Library>*>(all)->push_back(library);
  return 0;
}

bool IsPlugin(const Library& library) {
  void* const handle = dlopen(library.path, RTLD_LAZY | RTLD_NOLOAD);
  void* const entry = handle == nullptr ? nullptr : dlsym(handle, KW_PLUGIN_ENTRY_SYMBOL);
  return entry != nullptr && !IsChecker(reinterpret_cast<const kw_entry* (*)()>(entry)());
}

// The first of them on the stack.
std::string_view Culprit() {
  void* addresses[64];
  const int count = backtrace(addresses, 64);
  for (int i = 0; i < count; ++i) {
    const auto at = reinterpret_cast<uintptr_t>(addresses[i]);
    for (size_t j = 0; j < library_count.load(); ++j) {
      if (at >= libraries[j].begin && at < libraries[j].end) return libraries[j].path;
    }
  }
  return {};
}

struct Signal {
  int number;
  const char* name;
};
constexpr Signal kSignals[] = {
    {SIGSEGV, "SIGSEGV"}, {SIGBUS, "SIGBUS"}, {SIGILL, "SIGILL"}, {SIGFPE, "SIGFPE"}, {SIGABRT, "SIGABRT"}};

// Names the plugin in whose code it happened; then as if there had been no handler, with a core file.
void OnSignal(int number, siginfo_t* info, void*) {
  const bool is_from_outside = info->si_code == SI_USER;  // A service manager sends SIGABRT to who hangs.
  const std::string_view culprit = is_from_outside ? std::string_view() : Culprit();
  if (!culprit.empty()) {
    Line line;
    for (const Signal& signal : kSignals) {
      if (signal.number == number) line << signal.name;
    }
    line << ": the plugin library " << culprit << " is on the stack (rule no-crash)\n";
    WriteWithin(STDERR_FILENO, line.text(), 100);
  }
  signal(number, SIG_DFL);
  raise(number);
}

[[noreturn]] void OnTerminate() {
  const char* what = "no exception";
  const std::exception_ptr exception = std::current_exception();
  try {
    if (exception != nullptr) std::rethrow_exception(exception);
  } catch (const std::bad_alloc&) {
    EndForMemory(0);
  } catch (const std::exception& caught) {
    what = caught.what();
  } catch (...) {
    what = "an exception that is not a std::exception";
  }
  const std::string_view culprit = Culprit();
  Line line;
  line << "std::terminate: " << what;
  if (!culprit.empty()) line << "; the plugin library " << culprit << " is on the stack (rule no-exception)";
  line << "\n";
  WriteWithin(STDERR_FILENO, line.text(), 100);
  if (!culprit.empty()) _exit(kExitBrokenPlugin);
  std::abort();
}

}  // namespace

void InstallLastWords(Logger* logger) {
  last_logger.store(logger);
  std::set_terminate(&OnTerminate);
  void* address;
  backtrace(&address, 1);  // The first one loads a library.
  for (const Signal& signal : kSignals) {
    struct sigaction action = {};
    sigaction(signal.number, nullptr, &action);
    if (action.sa_handler != SIG_DFL) continue;  // A sanitizer says more.
    action.sa_sigaction = &OnSignal;
    action.sa_flags = SA_SIGINFO | SA_ONSTACK;
    sigaction(signal.number, &action, nullptr);
  }
}

void RememberPlugins() {
  std::vector<Library> all;
  dl_iterate_phdr(&AddLibrary, &all);
  size_t count = 0;
  for (const Library& library : all) {
    if (count < std::size(libraries) && IsPlugin(library)) libraries[count++] = library;
  }
  library_count.store(count);
}

void EndForMemory(size_t bytes) {
  static std::atomic<bool> is_ending{false};
  static constinit thread_local bool is_here = false;
  if (is_here) _exit(kExitNoMemory);  // Not even the line below found room.
  is_here = true;
  while (is_ending.exchange(true)) pause();  // Another thread is at it.
  Line line;
  line << "out of memory";
  if (bytes != 0) line << ": " << bytes << " bytes were requested";
  const size_t reason_bytes = line.text().size();
  line << "\n";
  WriteWithin(STDERR_FILENO, line.text(), 100);
  // For who reads the log and not this line. It may take a little memory, which is mostly there: what failed
  // is mostly large.
  if (Logger* const logger = last_logger.load()) {
    Log(logger, KW_LOG_ERROR, "node_stopped",
        {{"code", kExitNoMemory}, {"reason", line.text().substr(0, reason_bytes)}});
  }
  _exit(kExitNoMemory);
}

}  // namespace keyway

// Those of a sanitizer say more. `delete` stays that of libstdc++, which is free().
#if !defined(__SANITIZE_ADDRESS__) && !defined(__SANITIZE_THREAD__)
namespace {

void* Allocate(size_t bytes) { return std::malloc(bytes == 0 ? 1 : bytes); }
void* Allocate(size_t bytes, std::align_val_t alignment) {
  void* memory = nullptr;
  const size_t align = std::max(static_cast<size_t>(alignment), sizeof(void*));
  return posix_memalign(&memory, align, bytes) == 0 ? memory : nullptr;
}

}  // namespace

void* operator new(size_t bytes) {
  void* const memory = Allocate(bytes);
  if (memory == nullptr) [[unlikely]]
    keyway::EndForMemory(bytes);
  return memory;
}
void* operator new(size_t bytes, std::align_val_t alignment) {
  void* const memory = Allocate(bytes, alignment);
  if (memory == nullptr) [[unlikely]]
    keyway::EndForMemory(bytes);
  return memory;
}
void* operator new(size_t bytes, const std::nothrow_t&) noexcept { return Allocate(bytes); }
void* operator new[](size_t bytes, const std::nothrow_t&) noexcept { return Allocate(bytes); }
void* operator new(size_t bytes, std::align_val_t alignment, const std::nothrow_t&) noexcept {
  return Allocate(bytes, alignment);
}
void* operator new[](size_t bytes, std::align_val_t alignment, const std::nothrow_t&) noexcept {
  return Allocate(bytes, alignment);
}
#endif
