// SPDX-License-Identifier: Apache-2.0
#include "kernel/plugin/loader.h"

#include <gtest/gtest.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>

namespace keyway {
namespace {

std::string LoadError(const std::string& plugin) {
  PluginLoader loader(FIXTURE_DIR);
  auto loaded = loader.Load(plugin);
  EXPECT_FALSE(loaded.ok());
  return std::string(loaded.status().message());
}

std::string InFolder(const std::string& text) { return FIXTURE_DIR "/" + text; }

// A folder of its own, removed at the end.
class TempFolder {
 public:
  TempFolder() {
    std::string pattern = std::filesystem::temp_directory_path() / "keyway-loader-XXXXXX";
    path_ = mkdtemp(pattern.data());
  }
  ~TempFolder() { std::filesystem::remove_all(path_); }
  std::string CopyOf(const char* fixture, const std::string& name) {
    const std::string to = path_ + "/" + name;
    std::filesystem::copy_file(InFolder(fixture), to);
    return to;
  }
  const std::string& path() const { return path_; }

 private:
  std::string path_;
};

TEST(Loader, LoadsByNameAndTwiceGivesTheSame) {
  PluginLoader loader(FIXTURE_DIR);

  auto first = loader.Load("fixture-good");
  auto second = loader.Load("fixture-good");

  ASSERT_TRUE(first.ok()) << first.status();
  EXPECT_STREQ((*first)->id, "fixture-good");
  ASSERT_TRUE(second.ok());
  EXPECT_EQ(*first, *second);
}

TEST(Loader, RefusesOtherAbiBeforeAnyCodeRuns) {
  // Both fixtures trap when they are loaded.
  EXPECT_EQ(LoadError("fixture-major"),
            InFolder("fixture-major.so: plugin fixture-major 0.3.0 needs ABI 2.0, this keywayd offers "
                     "1.8: use a keywayd of ABI major 2, or a fixture-major built for ABI 1.8"));
  EXPECT_EQ(LoadError("fixture-minor"),
            InFolder("fixture-minor.so: plugin fixture-minor 0.3.0 needs ABI 1.9, this keywayd offers "
                     "1.8: use a keywayd that offers ABI 1.9 or later, or a fixture-minor built for ABI "
                     "1.8"));
}

TEST(Loader, RefusesLibraryWithoutManifestBeforeAnyCodeRuns) {
  EXPECT_EQ(LoadError("fixture-noteless"),
            InFolder("fixture-noteless.so: not a plugin: it has no Keyway manifest (ELF note of owner "
                     "\"Keyway\")"));
}

TEST(Loader, RefusesManifestThatDiffersFromDescriptor) {
  EXPECT_EQ(LoadError("fixture-mismatch"),
            InFolder("fixture-mismatch.so: its manifest says version=0.2.9, its descriptor 0.3.0"));
}

// Such a plugin would never get what is configured, or fail with each configuration.
TEST(Loader, RefusesOptionsThatCannotBeByTheirNames) {
  const std::string error = LoadError("fixture-options");
  for (const char* text :
       {"the option plugin has a name that the host reserves: it names the plugin of a section",
        "the option dir is the directory for the plugin's files, which the host sets by default, "
        "so its "
        "type is path, not string",
        "the option ratio has the unknown type \"float(0..1)\"",
        "the option size has the unknown type \"bytes(2KiB..1KiB)\"",
        "the default of the option count, 9, is not a valid value of type int(1..5)",
        "the option count is in the schema twice"}) {
    EXPECT_NE(error.find(text), std::string::npos) << text << "\n" << error;
  }
}

TEST(Loader, RefusesLibraryWithoutEntry) {
  EXPECT_EQ(LoadError("fixture-entryless"),
            InFolder("fixture-entryless.so: has no function kw_plugin_entry"));
}

TEST(Loader, MissingFileIsNamed) {
  const std::string error = LoadError("nothing");
  EXPECT_TRUE(error.starts_with(InFolder("nothing.so: No such file or directory; available plugins: "))) << error;
  EXPECT_NE(error.find(", fixture-good, "), std::string::npos) << error;
  EXPECT_TRUE(
      std::string(PluginLoader("/nowhere").Load("nothing").status().message())
          .ends_with(
              "; no plugins are installed in that directory; install one, or give a plugin's absolute path"));
  EXPECT_EQ(LoadError("/nowhere/x.so"), "/nowhere/x.so: No such file or directory");
  EXPECT_NE(LoadError(FIXTURE_DIR).find("not a regular file"), std::string::npos);
}

TEST(Loader, RefusesWhatOthersCanWrite) {
  TempFolder folder;
  const std::string path = folder.CopyOf("fixture-good.so", "fixture-good.so");
  chmod(path.c_str(), 0666);
  EXPECT_EQ(LoadError(path), path +
                                 " is writable by other users, who could make this process run their "
                                 "code: chmod o-w");
  chmod(path.c_str(), 0644);
  chmod(folder.path().c_str(), 0777);
  EXPECT_EQ(LoadError(path), "the directory " + folder.path() +
                                 " is writable by other users, who could make this process run their "
                                 "code: chmod o-w");
}

// Its bytes are then not those that were checked and hashed.
TEST(Loader, RefusesWhatWasReplacedWhileItWasLoaded) {
  TempFolder folder;
  const std::string path = folder.CopyOf("fixture-replaced.so", "fixture-replaced.so");
  folder.CopyOf("fixture-replaced.so", "fixture-replaced.so.next");

  EXPECT_EQ(LoadError(path), path + ": the file changed while it was being loaded; start the node again");
}

// Who may write a folder above can put another folder, with another library, in the place of this one.
TEST(Loader, RefusesAFolderAboveThatOthersCanWrite) {
  TempFolder folder;
  const std::string below = folder.path() + "/lib";
  std::filesystem::create_directory(below);
  folder.CopyOf("fixture-good.so", "lib/fixture-good.so");
  chmod(folder.path().c_str(), 0777);
  const std::string refusal = "the directory " + folder.path() +
                              " is writable by other users, who could make this process run their code: "
                              "chmod o-w";

  EXPECT_EQ(LoadError(below + "/fixture-good.so"), refusal);
  // Nor does a link from elsewhere help.
  TempFolder elsewhere;
  std::filesystem::create_symlink(below, elsewhere.path() + "/lib");
  EXPECT_EQ(LoadError(elsewhere.path() + "/lib/fixture-good.so"), refusal);

  chmod(folder.path().c_str(), 01777);  // As /tmp: what is ours stays where it is.
  PluginLoader loader(FIXTURE_DIR);
  auto loaded = loader.Load(below + "/fixture-good.so");
  EXPECT_TRUE(loaded.ok()) << loaded.status();
  // But there anybody may put something beside a library.
  const std::string direct = folder.CopyOf("fixture-good.so", "fixture-good.so");
  EXPECT_EQ(LoadError(direct), refusal);
}

// They could have one trusted library loaded for another.
TEST(Loader, RefusesALinkThatOthersCanReplace) {
  TempFolder closed, open;
  std::filesystem::create_symlink(closed.CopyOf("fixture-good.so", "fixture-good.so"),
                                  open.path() + "/fixture-good.so");
  EXPECT_TRUE(PluginLoader(FIXTURE_DIR).Load(open.path() + "/fixture-good.so").ok());

  chmod(open.path().c_str(), 0777);

  EXPECT_TRUE(LoadError(open.path() + "/fixture-good.so")
                  .starts_with("the directory " + open.path() + " is writable"));
}

TEST(Loader, RefusesWhatBelongsToAnotherUser) {
  if (geteuid() != 0) GTEST_SKIP() << "only root can give a file away";
  TempFolder folder;
  const std::string path = folder.CopyOf("fixture-good.so", "fixture-good.so");
  ASSERT_EQ(chown(path.c_str(), 12345, 0), 0);
  const std::string why = " belongs to user 12345, who could make this process run their code: chown root";
  EXPECT_EQ(LoadError(path), path + why);
  ASSERT_EQ(chown(path.c_str(), 0, 0), 0);
  ASSERT_EQ(chown(folder.path().c_str(), 12345, 0), 0);
  EXPECT_EQ(LoadError(path), "the directory " + folder.path() + why);
}

TEST(Loader, RefusesSamePluginFromTwoFiles) {
  TempFolder folder;
  const std::string copy = folder.CopyOf("fixture-good.so", "copy.so");
  PluginLoader loader(FIXTURE_DIR);
  ASSERT_TRUE(loader.Load("fixture-failing").ok());
  const std::string first = folder.CopyOf("fixture-failing.so", "first.so");

  auto loaded = loader.Load(first);

  EXPECT_EQ(std::string(loaded.status().message()),
            first + ": the plugin fixture-failing is loaded already, from " + InFolder("fixture-failing.so"));
  // By path, a file of another name is fine.
  auto by_path = loader.Load(copy);
  ASSERT_TRUE(by_path.ok()) << by_path.status();
  EXPECT_STREQ((*by_path)->id, "fixture-good");
}

TEST(Loader, RefusesTextFile) {
  TempFolder folder;
  const std::string path = folder.path() + "/text.so";
  std::ofstream(path) << std::string(200, 'x');
  EXPECT_EQ(LoadError(path), path + ": not a plugin: not an ELF file");
}

int32_t NoCreate(const kw_host*, const kw_config_item*, size_t, kw_plugin**, kw_error*) {
  return KW_UNIMPLEMENTED;
}

void CheckStaticPlugin() {
  static const char* const kProvides[] = {"keyway.api/1", nullptr};
  static const char* const kNeeds[] = {"keyway.future/1", nullptr};
  static kw_descriptor descriptor = {.size = sizeof(kw_descriptor),
                                     .abi_major = 1,
                                     .id = "static-one",
                                     .version = "1.0.0",
                                     .provides = kProvides,
                                     .needs = kNeeds,
                                     .create = &NoCreate};
  static const kw_descriptor* const kPlugins[] = {&descriptor};
  static kw_entry entry = {sizeof(kw_entry), 1, 0, kPlugins, 1};
  RegisterStaticPlugin(&entry);

  EXPECT_EQ(LoadError("static-one"),
            "static plugin: static-one needs the host service keyway.future/1, which this keywayd does "
            "not offer");
  descriptor.needs = nullptr;
  EXPECT_TRUE(PluginLoader(FIXTURE_DIR).Load("static-one").ok());
  descriptor.size = offsetof(kw_descriptor, check);
  EXPECT_EQ(LoadError("static-one"),
            "static plugin: static-one was built with a pre-release layout of ABI 1.0, which is not "
            "supported: rebuild it with the current SDK");
  // With later headers, the structs have the released layout, whatever the descriptor declares.
  entry.abi_minor = 7;
  PluginLoader loader(FIXTURE_DIR);
  auto loaded = loader.Load("static-one");
  ASSERT_TRUE(loaded.ok()) << loaded.status();
  EXPECT_EQ(*loaded, &descriptor);
}

// A registration lasts until the process ends, and would change what the other tests see.
TEST(Loader, StaticPluginsPassTheSameChecks) {
  const auto check_and_exit = [] {
    CheckStaticPlugin();
    _exit(HasFailure() ? 1 : 0);
  };
  EXPECT_EXIT(check_and_exit(), testing::ExitedWithCode(0), "");
}

}  // namespace
}  // namespace keyway
