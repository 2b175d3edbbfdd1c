// SPDX-License-Identifier: Apache-2.0
#include "changes/value_fields.h"

#include <algorithm>
#include <bit>
#include <cmath>
#include <cstdint>
#include <format>
#include <nlohmann/json.hpp>
#include <set>
#include <utility>

#include "output/quoting.h"

namespace keyway::ctl {
namespace {

constexpr size_t kDecodedInputBytesMax = 4 << 20;
constexpr size_t kDecodedDepthMax = 64;
constexpr size_t kDecodedElementsMax = 200'000;
// Every field repeats the names of its parents, so the fields can be much larger than the value.
constexpr size_t kDecodedBytesMax = 64 << 20;

// A SAX handler keeps the order and the digits of the text, and does not recurse.
class JsonFlattener final : public nlohmann::json::json_sax_t {
 public:
  JsonFlattener(std::string path, size_t depth, FieldList* out)
      : path_(std::move(path)), depth_(depth), out_(out) {}

  bool null() override { return AddScalar("null"); }
  bool boolean(bool value) override { return AddScalar(value ? "true" : "false"); }
  bool number_integer(number_integer_t value) override { return AddScalar(std::to_string(value)); }
  bool number_unsigned(number_unsigned_t value) override { return AddScalar(std::to_string(value)); }
  bool number_float(number_float_t /*value*/, const string_t& text) override { return AddScalar(text); }
  bool string(string_t& text) override { return AddScalar(text, /*is_string=*/true); }
  bool binary(binary_t& /*bytes*/) override { return false; }
  bool start_object(size_t /*size*/) override { return Open(/*is_array=*/false); }
  bool start_array(size_t /*size*/) override { return Open(/*is_array=*/true); }
  bool end_object() override { return Close("{}"); }
  bool end_array() override { return Close("[]"); }
  bool key(string_t& name) override {
    path_ = JoinFieldPath(open_.back().path, name);
    return open_.back().names.insert(name).second;
  }
  bool parse_error(size_t /*position*/, const std::string& /*token*/,
                   const nlohmann::json::exception& /*error*/) override {
    return false;
  }

 private:
  struct Container {
    std::string path;
    bool is_array = false;
    size_t count = 0;
    std::set<std::string> names;
  };

  bool BeginElement() {
    if (!open_.empty()) {
      Container& parent = open_.back();
      if (parent.is_array) path_ = JoinItemPath(parent.path, parent.count);
      ++parent.count;
    }
    return out_->CountElement(path_, depth_ + open_.size());
  }
  bool AddScalar(std::string_view text, bool is_string = false) {
    return BeginElement() && out_->Add(path_, text, is_string);
  }
  bool Open(bool is_array) {
    if (!BeginElement()) return false;
    open_.push_back({path_, is_array});
    return true;
  }
  bool Close(std::string_view empty_text) {
    const bool is_added = open_.back().count != 0 || out_->Add(open_.back().path, empty_text);
    open_.pop_back();
    return is_added;
  }

  std::string path_;  // The path of the current element.
  const size_t depth_;
  FieldList* const out_;
  std::vector<Container> open_;
};

// Reads RFC 8949. The JSON library cannot, because Kubernetes encodes the names of fields as byte strings.
class CborFlattener {
 public:
  CborFlattener(std::string_view bytes, FieldList* out) : rest_(bytes), out_(out) {}

  bool AddAll() { return AddItem("", 0) && rest_.empty(); }

 private:
  enum Major : uint8_t { kUnsigned, kNegative, kBytes, kText, kArray, kMap, kTag, kSimple };
  static constexpr uint8_t kIndefinite = 31;
  struct Head {
    uint8_t major = 0, info = 0;
    uint64_t argument = 0;
  };

  bool ReadHead(Head* head) {
    if (rest_.empty()) return false;
    const auto first = static_cast<uint8_t>(rest_.front());
    rest_.remove_prefix(1);
    *head = {static_cast<uint8_t>(first >> 5), static_cast<uint8_t>(first & 0x1f), first & 0x1fU};
    if (head->info == kIndefinite) return head->major >= kBytes && head->major <= kMap;
    if (head->info < 24) return true;
    const size_t size = size_t{1} << (head->info - 24);
    if (head->info > 27 || size > rest_.size()) return false;
    head->argument = 0;
    for (const char byte : rest_.substr(0, size))
      head->argument = head->argument << 8 | static_cast<uint8_t>(byte);
    rest_.remove_prefix(size);
    return true;
  }

  // Returns whether the container has another element after `count` of them, and skips its end mark if not.
  bool HasMore(const Head& head, uint64_t count) {
    if (head.info != kIndefinite) return count < head.argument;
    if (!rest_.starts_with('\xff')) return true;
    rest_.remove_prefix(1);
    return false;
  }

  bool AppendString(const Head& head, std::string* text) {
    if (head.major != kBytes && head.major != kText) return false;
    if (head.info == kIndefinite) {
      for (Head chunk; HasMore(head, 0);) {
        if (!ReadHead(&chunk) || chunk.info == kIndefinite || !AppendString(chunk, text)) return false;
      }
      return true;
    }
    if (head.argument > rest_.size()) return false;
    text->append(rest_.substr(0, head.argument));
    rest_.remove_prefix(head.argument);
    return true;
  }

  static std::string FormatSimple(const Head& head) {
    if (head.info == 20 || head.info == 21) return head.info == 21 ? "true" : "false";
    if (head.info == 22) return "null";
    if (head.info == 26) return std::format("{}", std::bit_cast<float>(static_cast<uint32_t>(head.argument)));
    if (head.info == 27) return std::format("{}", std::bit_cast<double>(head.argument));
    if (head.info != 25) return std::format("simple({})", head.argument);
    const auto exponent = static_cast<int>(head.argument >> 10 & 0x1f);
    const auto fraction = static_cast<double>(head.argument & 0x3ff);
    const char* const sign = (head.argument & 0x8000) != 0 ? "-" : "";
    if (exponent == 0x1f) return std::format("{}{}", sign, fraction == 0 ? "inf" : "nan");
    return std::format(
        "{}{}", sign, exponent == 0 ? std::ldexp(fraction, -24) : std::ldexp(fraction + 1024, exponent - 25));
  }

  bool AddChildren(const Head& head, const std::string& path, size_t depth) {
    std::set<std::string> names;
    uint64_t count = 0;
    for (; HasMore(head, count); ++count) {
      std::string name;
      if (Head key;
          head.major == kMap && !(ReadHead(&key) && AppendString(key, &name) && names.insert(name).second))
        return false;
      if (!AddItem(head.major == kMap ? JoinFieldPath(path, name) : JoinItemPath(path, count), depth + 1))
        return false;
    }
    return count != 0 || out_->Add(path, head.major == kMap ? "{}" : "[]");
  }

  bool AddItem(const std::string& path, size_t depth) {
    Head head;
    if (!out_->CountElement(path, depth) || !ReadHead(&head)) return false;
    std::string text;
    switch (head.major) {
      case kUnsigned:
        return out_->Add(path, std::to_string(head.argument));
      case kNegative:
        return head.argument != UINT64_MAX && out_->Add(path, std::format("-{}", head.argument + 1));
      case kBytes:
      case kText:
        return AppendString(head, &text) && out_->Add(path, text, /*is_string=*/true);
      case kArray:
      case kMap:
        return AddChildren(head, path, depth);
      case kTag:
        return AddItem(path, depth + 1);
      default:
        return out_->Add(path, FormatSimple(head));
    }
  }

  std::string_view rest_;
  FieldList* const out_;
};

}  // namespace

bool FieldList::CountElement(const std::string& path, size_t depth) {
  bytes_ += path.size();
  return depth <= kDecodedDepthMax && ++elements_ <= kDecodedElementsMax && bytes_ <= kDecodedBytesMax;
}

bool FieldList::Add(const std::string& path, std::string_view text, bool is_string) {
  // A string of several lines is shown with the path on each of them.
  bytes_ += text.size() + (path.size() * std::ranges::count(text, '\n'));
  fields_.push_back({path, std::string(text), is_string});
  return bytes_ <= kDecodedBytesMax;
}

std::string JoinFieldPath(const std::string& path, std::string_view name) {
  return std::format("{}{}{}", path, path.empty() ? "" : ".", name.empty() ? "\"\"" : QuoteForTerminal(name));
}

std::string JoinItemPath(const std::string& path, size_t index) { return std::format("{}[{}]", path, index); }

bool AddJsonFields(std::string_view json, const std::string& path, size_t depth, FieldList* out) {
  JsonFlattener flattener(path, depth, out);
  // The parser would take a zero byte for the end of the text.
  return !json.contains('\0') && nlohmann::json::sax_parse(json, &flattener);
}

bool StartsLikeJson(std::string_view value) {
  // This also skips a byte order mark and the spaces of Unicode.
  const auto first =
      std::ranges::find_if(value, [](unsigned char byte) { return byte > ' ' && byte < 0x80; });
  return first != value.end() && (*first == '{' || *first == '[');
}

std::optional<std::vector<ValueField>> DecodeValueFields(std::string_view value) {
  if (value.size() > kDecodedInputBytesMax) return std::nullopt;
  FieldList list;
  bool is_decoded = false;
  if (value.starts_with(kKubernetesProtobufMagic)) {
    is_decoded = AddKubernetesFields(value, &list);
  } else if (value.starts_with(kCborMagic)) {
    is_decoded = CborFlattener(value.substr(kCborMagic.size()), &list).AddAll();
  } else if (StartsLikeJson(value)) {
    is_decoded = AddJsonFields(value, "", 0, &list);
  }
  return is_decoded ? std::optional(std::move(list.fields())) : std::nullopt;
}

}  // namespace keyway::ctl
