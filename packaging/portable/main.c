// SPDX-License-Identifier: Apache-2.0
//
// The entry of the portable executable, which contains keywayd, keywayctl and keyway-etcd.
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

// dist/portable.py gives these names to each program's main() and RegisterStaticPlugins().
int kw_main_keywayd(int argc, char** argv);
int kw_main_keywayctl(int argc, char** argv);
int kw_main_keyway_etcd(int argc, char** argv);
void kw_register_keywayctl(void);
void kw_register_keyway_etcd(void);

// lib/layout/programs.h tests for these symbols.
const int kw_portable_executable = 1;
#ifdef KW_STANDALONE
const int kw_standalone_executable = 1;
#endif

// A part of the file's name selects the program, so that a copy such as etcdctl-3.7 works too.
int main(int argc, char** argv) {
  if (argc < 1) return EXIT_FAILURE;
  const char* const slash = strrchr(argv[0], '/');
  const char* const name = slash == NULL ? argv[0] : slash + 1;
  if (strstr(name, "ctl") != NULL || strstr(name, "utl") != NULL) {
    kw_register_keywayctl();
    return kw_main_keywayctl(argc, argv);
  }
  // The launcher keeps its command line when it becomes keywayd, and keywayd runs the launcher by its path to tidy logs.
  const bool is_server = strstr(name, "keywayd") != NULL || strncmp(argv[argc - 1], "--request-fd=", 13) == 0;
  const bool tidies_logs = argc > 1 && strcmp(argv[1], "--internal-tidy-logs") == 0;
  if (is_server && !tidies_logs) return kw_main_keywayd(argc, argv);
  kw_register_keyway_etcd();
  return kw_main_keyway_etcd(argc, argv);
}
