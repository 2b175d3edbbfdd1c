// SPDX-License-Identifier: Apache-2.0
//
// Encodes a plain struct as its fields, in the order of their declaration. A number is a varint. A text, a list or an optional
// value follows its length, and a variant its index.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <variant>
#include <vector>

namespace keyway {

template <typename Type, template <typename...> typename Template>
inline constexpr bool kIsKindOf = false;
template <template <typename...> typename Template, typename... Arguments>
inline constexpr bool kIsKindOf<Template<Arguments...>, Template> = true;

// Both supported compilers accept this form of C++26. With it, no list of fields can differ from its declaration.
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wc++26-extensions"
template <typename Struct, typename Visit>
void VisitEachField(Struct& value, [[maybe_unused]] const Visit& visit) {
  [[maybe_unused]] auto& [... fields] = value;
  (visit(fields), ...);
}
#pragma GCC diagnostic pop

template <typename Field>
void AppendField(const Field& field, std::string* out) {
  if constexpr (std::is_integral_v<Field>) {
    auto number = static_cast<uint64_t>(field);
    for (; number >= 0x80; number >>= 7) out->push_back(static_cast<char>(number | 0x80));
    out->push_back(static_cast<char>(number));
  } else if constexpr (std::is_convertible_v<Field, std::string_view>) {
    AppendField(field.size(), out);
    out->append(field);
  } else if constexpr (kIsKindOf<Field, std::vector>) {
    AppendField(field.size(), out);
    for (const auto& element : field) AppendField(element, out);
  } else if constexpr (kIsKindOf<Field, std::optional>) {
    AppendField(field.has_value(), out);
    if (field.has_value()) AppendField(*field, out);
  } else if constexpr (kIsKindOf<Field, std::variant>) {
    AppendField(field.index(), out);
    std::visit([out](const auto& choice) { AppendField(choice, out); }, field);
  } else {
    VisitEachField(field, [out](const auto& part) { AppendField(part, out); });
  }
}

// Removes a field from the front of `bytes`. Returns false if it is incomplete.
template <typename Field>
bool TakeField(std::string_view* bytes, Field* field) {
  uint64_t number = 0;
  bool is_whole = true;
  if constexpr (std::is_integral_v<Field>) {
    is_whole = false;
    for (int shift = 0; !is_whole && shift < 64 && !bytes->empty(); shift += 7, bytes->remove_prefix(1)) {
      const auto byte = static_cast<uint8_t>(bytes->front());
      number |= uint64_t{byte & 0x7fU} << shift;
      is_whole = byte < 0x80;
    }
    *field = static_cast<Field>(number);
  } else if constexpr (std::is_convertible_v<Field, std::string_view>) {
    if (!TakeField(bytes, &number) || number > bytes->size()) return false;
    *field = bytes->substr(0, number);
    bytes->remove_prefix(number);
  } else if constexpr (kIsKindOf<Field, std::vector>) {
    if (!TakeField(bytes, &number) || number > bytes->size()) return false;
    field->clear();
    for (; is_whole && number != 0; --number) is_whole = TakeField(bytes, &field->emplace_back());
  } else if constexpr (kIsKindOf<Field, std::optional>) {
    return TakeField(bytes, &number) && (number == 0 || TakeField(bytes, &field->emplace()));
  } else if constexpr (kIsKindOf<Field, std::variant>) {
    return TakeField(bytes, &number) && [&]<size_t... kIndex>(std::index_sequence<kIndex...>) {
      return ((number == kIndex && TakeField(bytes, &field->template emplace<kIndex>())) || ...);
    }(std::make_index_sequence<std::variant_size_v<Field>>());
  } else {
    VisitEachField(*field, [&](auto& part) { is_whole = is_whole && TakeField(bytes, &part); });
  }
  return is_whole;
}

}  // namespace keyway
