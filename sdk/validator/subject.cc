// SPDX-License-Identifier: Apache-2.0
#include "subject.h"

#include <dlfcn.h>
#include <sys/uio.h>
#include <unistd.h>

#include <algorithm>
#include <cstring>
#include <deque>
#include <filesystem>
#include <fstream>
#include <nlohmann/json.hpp>

#include "host.h"
#include "keyway/error.hpp"
#include "keyway/inner_service.hpp"
#include "keyway/key_source.hpp"
#include "sdk/validator/plugin_options.h"

namespace keyway::validator {
namespace {

namespace fs = std::filesystem;

// Where the instances of a descriptor come from.
struct Origin {
  const kw_descriptor* real = nullptr;
  std::vector<std::string> options;  // KEY=VALUE
  kw_plugin* maybe_checker = nullptr;
  const char* wrapped_id = nullptr;  // The interface that a wrapper is tested with.
  kw_descriptor outer = {};
};
Origin plain, checked, shipped, unwrapped;
bool has_loaded_library = false;

[[noreturn]] void GiveUp(std::string_view kind, std::string_view why) {
  Tell(kind, why);
  ::_exit(kind == "fail" ? 1 : 0);
}

// What a plugin gets: only the services that it needs, as in a node.
struct Grant {
  kw_host host = {};  // First.
  const kw_host* real = nullptr;
  const char* const* needs = nullptr;
  const kw_inner* maybe_inner = nullptr;
};

// The master key of every test.
constexpr char kTestKey[] = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f\n";
const kw_keys* TestKeys() {
  static auto* const keys = new KeySource;
  if (keys->empty()) keys->Parse(kTestKey);
  return keys->table();
}

const void* GetGranted(const kw_host* host, const char* service) {
  const auto& grant = *reinterpret_cast<const Grant*>(host);
  for (const char* const* need = grant.needs; need != nullptr && *need != nullptr; ++need) {
    const std::string_view id = *need;
    if (id != service) continue;
    if (id == KW_INNER) return grant.maybe_inner;
    return id == KW_KEYS ? TestKeys() : grant.real->get(grant.real, service);
  }
  return nullptr;
}
const kw_host* HostFor(const kw_descriptor& plugin, const kw_host* real, const kw_inner* maybe_inner) {
  static auto* const all = new std::deque<Grant>;  // They live as long as the plugin's threads may.
  all->push_back({*real, real, plugin.needs, maybe_inner});
  all->back().host.get = GetGranted;
  return &all->back().host;
}

// As a string stands in keyway.toml.
std::string Quoted(const std::string& text) {
  return nlohmann::json(text).dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
}

// A plugin may also take a path as a string, as it must for a list of paths. Such a value counts only if the file exists
// and the option's name or the value's form suggests a path, because any word could be the name of a file.
bool IsPathValue(const kw_config_field& field, const std::string& value) {
  const std::string_view type = field.type;
  if (value.empty()) return false;
  if (type != "string" && type != "strings") return type == "path";
  std::error_code error;
  const fs::file_status status = fs::status(fs::path(home) / value, error);
  const std::string_view key = field.key, last_word = key.substr(key.find_last_of("._-") + 1);
  for (const std::string_view word : {"file", "files", "dir", "directory", "path", "paths", "socket"}) {
    if (last_word == word) return fs::exists(status);
  }
  return fs::is_regular_file(status) && value.find_first_of("./") != std::string::npos;
}

// The options of the command line, whose paths begin where it was typed.
std::vector<std::string> GivenOptions(const kw_descriptor& plugin,
                                      std::vector<std::string> words = flags.options) {
  for (std::string& word : words) {
    const size_t mark = word.find('=');
    for (size_t i = 0; i < plugin.field_count && mark != std::string::npos; ++i) {
      if (word.substr(0, mark) != plugin.fields[i].key || !IsPathValue(plugin.fields[i], word.substr(mark + 1)))
        continue;
      word = word.substr(0, mark + 1) + (fs::path(home) / word.substr(mark + 1)).string();
    }
  }
  return words;
}

std::string CompleteOptions(const Origin& origin, const kw_config_item* items, size_t count,
                            ctl::PluginOptions* out) {
  const kw_descriptor& plugin = *origin.real;
  std::vector<std::string> words;
  std::string directory = Scratch() + "/made-up";
  const auto is_given = [&](const std::string& key) {
    return std::any_of(words.begin(), words.end(),
                       [&](const std::string& word) { return word.rfind(key + "=", 0) == 0; });
  };
  for (size_t i = 0; i < count; ++i) {
    const std::string key = items[i].key, value(View(items[i].value));
    if (key == "dir") directory = value;
    for (size_t j = 0; j < plugin.field_count; ++j) {
      if (key == plugin.fields[j].key) words.push_back(key + "=" + value);
    }
  }
  const std::vector<std::string> by_test = words;
  for (const std::string& word : origin.options) {
    const std::string key = word.substr(0, word.find('='));
    const bool is_taken = std::any_of(by_test.begin(), by_test.end(),
                                      [&](const std::string& each) { return each.rfind(key + "=", 0) == 0; });
    if (!is_taken) words.push_back(word);
  }
  for (size_t i = 0; i < plugin.field_count; ++i) {
    const kw_config_field& field = plugin.fields[i];
    if (field.fallback != nullptr || is_given(field.key)) continue;
    words.push_back(std::string(field.key) + "=" + ctl::AnyValue(field, directory + "/" + field.key));
    if (std::string_view(field.type) == "path") fs::create_directories(directory);
  }
  return ctl::ReadOptions(plugin, words, out);
}

const kw_entry* Load(const std::string& file, std::string* why);

// The plugin that a wrapper is tested around.
struct Wrapped {
  std::string file;
  Origin origin;
};

// Returns --inner if it provides the interface, and otherwise the bundled plugin.
Wrapped FindWrapped(const char* interface_id) {
  const std::string bundled =
      std::string_view(interface_id) == KW_LOG_STORE ? "log-segmented" : "storage-lmdb";
  for (const std::string& file : {flags.inner, flags.plugins + "/" + bundled + ".so"}) {
    if (file.empty()) continue;
    std::string why;
    const kw_entry* const entry = Load(file, &why);
    if (entry == nullptr) GiveUp("fail", "cannot load the inner plugin: " + why + " (--inner, --plugins)");
    const kw_descriptor& plugin = *entry->plugins[0];
    if (IsWrapper(plugin))
      GiveUp("fail", "--inner must name an engine or a log, but " + file + " is a wrapper");
    if (kw_has_id(plugin.provides, interface_id) == 0) continue;
    Wrapped wrapped = {file, {}};
    wrapped.origin.real = &plugin;
    if (file == flags.inner) wrapped.origin.options = GivenOptions(plugin, flags.inner_options);
    return wrapped;
  }
  GiveUp("fail", std::string("no inner plugin provides ") + interface_id);
}

int32_t CreateFrom(const Origin& origin, const kw_host* host, const kw_config_item* items, size_t count,
                   kw_plugin** out, kw_error* error);

// Returns keyway.inner/1 for a new instance of a wrapper. The inner plugin is checked whenever the wrapper is.
const kw_inner* MakeInnerService(const Origin& wrapper, const kw_host* host, const kw_config_item* items,
                                 size_t count) {
  static auto* const all = new std::deque<InnerService>;
  Origin inner = FindWrapped(wrapper.wrapped_id).origin;
  inner.maybe_checker = wrapper.maybe_checker;
  std::string directory = Scratch() + "/made-up/dir";
  for (size_t i = 0; i < count; ++i) {
    if (std::string_view(items[i].key) == "dir") directory = View(items[i].value);
  }
  const bool has_dir =
      std::any_of(inner.real->fields, inner.real->fields + inner.real->field_count,
                  [](const kw_config_field& field) { return std::string_view(field.key) == "dir"; });
  const auto create = [inner, host](const std::string& dir, kw_plugin** out, kw_error* error) {
    const kw_config_item item = {"dir", Slice(dir), 1, 0};
    return CreateFrom(inner, host, &item, 1, out, error);
  };
  return all->emplace_back(wrapper.wrapped_id, directory, has_dir, create).table();
}

int32_t CreateFrom(const Origin& origin, const kw_host* host, const kw_config_item* items, size_t count,
                   kw_plugin** out, kw_error* error) {
  ctl::PluginOptions options;
  const std::string fault = CompleteOptions(origin, items, count, &options);
  if (!fault.empty()) GiveUp("fail", "option " + fault + " (--option KEY=VALUE, or options.toml)");
  std::vector<kw_config_item> all;
  for (const auto& [key, value] : options) all.push_back({key.c_str(), Slice(value), 1, 0});
  const kw_host* const granted = HostFor(
      *origin.real, host, IsWrapper(*origin.real) ? MakeInnerService(origin, host, items, count) : nullptr);
  if (origin.maybe_checker == nullptr) {
    return origin.real->create(granted, all.data(), all.size(), out, error);
  }
  const auto table = TableOf<kw_checker>(origin.maybe_checker, KW_CHECKER);
  return table.create(origin.maybe_checker, origin.real, granted, all.data(), all.size(), out, error);
}
template <Origin* kOrigin>
int32_t Create(const kw_host* host, const kw_config_item* items, size_t count, kw_plugin** out,
               kw_error* error) {
  return CreateFrom(*kOrigin, host, items, count, out, error);
}
template <Origin* kOrigin>
const kw_descriptor& Outer(const kw_descriptor* real) {
  kOrigin->real = real;
  std::memcpy(&kOrigin->outer, real, std::min<size_t>(real->size, sizeof(kw_descriptor)));
  kOrigin->outer.create = Create<kOrigin>;
  return kOrigin->outer;
}

const kw_entry* Load(const std::string& file, std::string* why) {
  has_loaded_library = true;
  void* const library = ::dlopen(fs::absolute(file).c_str(), RTLD_NOW | RTLD_LOCAL);
  if (library == nullptr) {
    *why = ::dlerror();
    return nullptr;
  }
  const auto entry = reinterpret_cast<const kw_entry* (*)()>(::dlsym(library, KW_PLUGIN_ENTRY_SYMBOL));
  if (entry == nullptr)
    *why = file + " has no function " KW_PLUGIN_ENTRY_SYMBOL ": see KW_PLUGIN_ENTRY in abi.h";
  return entry == nullptr ? nullptr : entry();
}

const kw_descriptor* Real(const char* maybe_interface_id) {
  const std::string_view wanted = maybe_interface_id == nullptr ? "" : maybe_interface_id;
  std::string why = "the library contains no plugin that provides " + std::string(wanted);
  static const kw_entry* const entry = Load(flags.file, &why);
  for (size_t i = 0; entry != nullptr && i < entry->plugin_count; ++i) {
    for (const char* const* provided = entry->plugins[i]->provides; *provided != nullptr; ++provided) {
      if (wanted.empty() || *provided == wanted) return entry->plugins[i];
    }
  }
  GiveUp("fail", why);
}

// The host of the checker. It speaks for the test, and ends it.
const kw_host* SupervisorHost() {
  static constexpr kw_supervisor kSupervisor = {
      sizeof(kw_supervisor), 0, [](const kw_host*) { return played_thread; },
      [](const kw_host*, kw_slice line) { Tell("fail", View(line)); }, [](const kw_host*) { ::_exit(3); }};
  static auto* const services = new TestHost;
  static kw_host host = *services->get();
  host.get = [](const kw_host*, const char* id) -> const void* {
    return std::string_view(id) == KW_SUPERVISOR ? &kSupervisor : services->get()->get(services->get(), id);
  };
  return &host;
}

kw_plugin* StartChecker() {
  std::string why;
  const kw_entry* const entry = Load(flags.plugins + "/check-host.so", &why);
  if (entry == nullptr) GiveUp("skip", why + " (--plugins DIRECTORY)");
  const std::string limit = std::to_string(flags.time_limit_s * 500);  // Half of it, in ms.
  const std::string quick_limit = QuickCallLimitMs();
  const kw_config_item items[] = {{"level", Slice("full"), 0, 0},
                                  {"deadline_stop", Slice(quick_limit), 0, 0},
                                  {"deadline_disk_stop", Slice(limit), 0, 0},
                                  {"deadline_control_stop", Slice(limit), 0, 0}};
  kw_plugin* checker = nullptr;
  kw_error error = NoError();
  if (entry->plugins[0]->create(SupervisorHost(), items, std::size(items), &checker, &error) != KW_OK ||
      checker->start(checker, &error) != KW_OK) {
    GiveUp("fail", std::string("check-host: ") + error.text);
  }
  return checker;
}

}  // namespace

const kw_descriptor& Provider(const char* maybe_interface_id) {
  const kw_descriptor* const real = Real(maybe_interface_id);
  plain.options = GivenOptions(*real);
  plain.wrapped_id = maybe_interface_id == nullptr ? real->provides[0] : maybe_interface_id;
  return Outer<&plain>(real);
}

ctl::PluginOptions ListProviderOptions(const std::vector<kw_config_item>& items) {
  Provider(nullptr);
  ctl::PluginOptions options;
  const std::string fault = CompleteOptions(plain, items.data(), items.size(), &options);
  if (!fault.empty()) GiveUp("fail", "option " + fault);
  return options;
}

static std::string OptionsAsToml(const kw_descriptor& plugin, const std::vector<std::string>& given,
                                 const std::string& directory) {
  std::string lines;
  for (size_t i = 0; i < plugin.field_count; ++i) {
    const kw_config_field& field = plugin.fields[i];
    const std::string type = field.type, key = std::string(field.key) + "=";
    if (key == "dir=" && IsWrapper(plugin)) continue;  // The node gives it the directory of the stack.
    std::string values;
    const bool is_bare = type == "bool" || type.starts_with("int(");
    const auto add = [&](const std::string& value) {
      values += (values.empty() ? "" : ", ") + (is_bare ? value : Quoted(value));
    };
    for (const std::string& option : given) {
      if (option.rfind(key, 0) == 0) add(option.substr(key.size()));
    }
    if (values.empty() && field.fallback == nullptr) add(ctl::AnyValue(field, directory + "/" + field.key));
    if (!values.empty()) lines += key + (type == "strings" ? "[" + values + "]" : values) + "\n";
  }
  return lines;
}

std::string OptionsAsToml() { return OptionsAsToml(*Real(nullptr), GivenOptions(*Real(nullptr)), Scratch()); }

std::string SectionAsToml(const std::string& section) { return SectionAsToml(section, Scratch()); }

std::string SectionAsToml(const std::string& section, const std::string& directory) {
  const kw_descriptor& plugin = *Real(nullptr);
  const std::string own = "\nplugin = " + Quoted(flags.file) + "\n" + OptionsAsToml(plugin, GivenOptions(plugin), directory);
  if (!IsWrapper(plugin)) return section + own;
  const Wrapped inner = FindWrapped(plugin.provides[0]);
  std::string text = section + "\nplugin = " + Quoted(inner.file) + "\n" +
                     OptionsAsToml(*inner.origin.real, inner.origin.options, directory);
  if (kw_has_id(plugin.needs, KW_KEYS) == 0)
    return text + section.substr(0, section.size() - 1) + ".wrapper]" + own;
  const std::string key_file = Scratch() + "/master.key";
  std::ofstream(key_file) << kTestKey;
  return text + "[encryption]" + own + "key_file = " + Quoted(key_file) + "\n";
}

const kw_descriptor& CheckedProvider(const char* interface_id) {
  const kw_descriptor* const real = Real(interface_id);
  checked.options = GivenOptions(*real);
  checked.wrapped_id = interface_id;
  if (checked.maybe_checker == nullptr) checked.maybe_checker = StartChecker();
  return Outer<&checked>(real);
}

const kw_descriptor* MaybeWrapped(const char* interface_id) {
  if (!IsWrapper(*Real(interface_id))) return nullptr;
  unwrapped = FindWrapped(interface_id).origin;
  return &Outer<&unwrapped>(unwrapped.real);
}

const kw_descriptor* MaybeShipped(const std::string& name) {
  std::string why;
  const kw_entry* const entry = Load(flags.plugins + "/" + name + ".so", &why);
  return entry == nullptr ? nullptr : &Outer<&shipped>(entry->plugins[0]);
}

pid_t ForkBeforeLoading() {
  if (has_loaded_library) GiveUp("fail", "the validator forked after it had loaded a library: report this bug of Keyway");
  return ::fork();
}

void EndWithoutCheck(std::string_view reason) { GiveUp("unchecked", reason); }

void EndWithoutDurabilityCheck() {
  GiveUp("unchecked-durability",
         "the validator saw no sync to intercept: the plugin either never syncs, or bypasses the C library, as Go and "
         "io_uring do");
}

void Tell(std::string_view kind, std::string_view line) {
  const iovec parts[] = {{const_cast<char*>(kind.data()), kind.size()},
                         {const_cast<char*>(" "), 1},
                         {const_cast<char*>(line.data()), line.size()},
                         {const_cast<char*>("\n"), 1}};
  (void)!::writev(told, parts, 4);
}

std::map<std::string, std::string>& Promises() {
  static auto* const promises = new std::map<std::string, std::string>;
  return *promises;
}

}  // namespace keyway::validator
