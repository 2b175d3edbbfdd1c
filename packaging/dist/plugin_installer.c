/* SPDX-License-Identifier: Apache-2.0
 *
 * The entry point of a plugin's image. It copies the package to the volume at /target, because older versions of Kubernetes cannot
 * mount an image. It uses no C library, so that the image needs no other file, and any toolchain can link it.
 */
#include <fcntl.h>
#include <sys/syscall.h>

enum { kSendBytesMax = 1 << 30, kExists = -17, kStandardError = 2 };

/* plugin_package.py appends the definitions of these lists. Both end with a null pointer. */
extern const char* const kDirectories[]; /* Each parent precedes its children. */
extern const char* const kFiles[];       /* A source and its target alternate. */

/* Returns the result, or the negative error number. */
static long CallKernel(long number, long first, long second, long third, long fourth) {
#if defined(__x86_64__)
  register long r10 __asm__("r10") = fourth;
  __asm__ volatile("syscall"
                   : "+a"(number)
                   : "D"(first), "S"(second), "d"(third), "r"(r10)
                   : "rcx", "r11", "memory");
  return number;
#elif defined(__aarch64__)
  register long x8 __asm__("x8") = number;
  register long x0 __asm__("x0") = first;
  register long x1 __asm__("x1") = second;
  register long x2 __asm__("x2") = third;
  register long x3 __asm__("x3") = fourth;
  __asm__ volatile("svc 0" : "+r"(x0) : "r"(x8), "r"(x1), "r"(x2), "r"(x3) : "memory");
  return x0;
#else
#error "Keyway has images only for x86-64 and arm64."
#endif
}

static void PrintText(const char* text) {
  long length = 0;
  while (text[length] != 0) ++length;
  CallKernel(SYS_write, kStandardError, (long)text, length, 0);
}

/* Exits with a message if `result` is an error. */
static long Require(long result, const char* path) {
  if (result >= 0) return result;
  const char digits[] = {(char)('0' - result / 100), (char)('0' - result / 10 % 10),
                         (char)('0' - result % 10), 0};
  PrintText("cannot install ");
  PrintText(path);
  PrintText(": errno ");
  PrintText(digits + (result > -100) + (result > -10));
  PrintText(". Mount a writable volume with free space at /target.\n");
  return CallKernel(SYS_exit_group, 1, 0, 0, 0);
}

static void CopyFile(const char* source, const char* target) {
  const long input = Require(CallKernel(SYS_openat, AT_FDCWD, (long)source, O_RDONLY, 0), target);
  /* An init container can run again, and a process may still use the earlier file. */
  CallKernel(SYS_unlinkat, AT_FDCWD, (long)target, 0, 0);
  const long flags = O_WRONLY | O_CREAT | O_EXCL;
  const long output = Require(CallKernel(SYS_openat, AT_FDCWD, (long)target, flags, 0644), target);
  while (Require(CallKernel(SYS_sendfile, output, input, 0, kSendBytesMax), target) != 0) continue;
  Require(CallKernel(SYS_close, output, 0, 0, 0), target);
  CallKernel(SYS_close, input, 0, 0, 0);
}

#if defined(__x86_64__)
__attribute__((force_align_arg_pointer)) /* The kernel pushes no return address. */
#endif
void InstallPackage(void) {
  for (const char* const* directory = kDirectories; *directory != 0; ++directory) {
    const long result = CallKernel(SYS_mkdirat, AT_FDCWD, (long)*directory, 0755, 0);
    if (result != kExists) Require(result, *directory);
  }
  for (const char* const* file = kFiles; *file != 0; file += 2) CopyFile(file[0], file[1]);
  CallKernel(SYS_exit_group, 0, 0, 0, 0);
}
