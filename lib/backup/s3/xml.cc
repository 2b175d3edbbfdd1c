// SPDX-License-Identifier: Apache-2.0
#include "backup/s3/xml.h"

#include <expat.h>

#include <algorithm>
#include <memory>
#include <new>
#include <utility>

#include "absl/strings/str_replace.h"

namespace keyway::s3 {
namespace {

constexpr size_t kXmlDepthMax = 32;

struct XmlBuilder {
  XML_Parser parser = nullptr;
  // The elements that are still open, outermost first. The first one is a placeholder that receives the root.
  std::vector<XmlElement> open = std::vector<XmlElement>(1);

  static void OnStart(void* context, const char* name, const char**) {
    auto& self = *static_cast<XmlBuilder*>(context);
    const std::string_view qualified = name;
    self.open.push_back({.name = std::string(qualified.substr(qualified.rfind(':') + 1))});
    if (self.open.size() > kXmlDepthMax) XML_StopParser(self.parser, XML_FALSE);
  }
  static void OnEnd(void* context, const char*) {
    auto& open = static_cast<XmlBuilder*>(context)->open;
    open[open.size() - 2].children.push_back(std::move(open.back()));
    open.pop_back();
  }
  static void OnText(void* context, const char* text, int count) {
    static_cast<XmlBuilder*>(context)->open.back().text.append(text, static_cast<size_t>(count));
  }
  static void OnDoctype(void* context, const char*, const char*, const char*, int) {
    XML_StopParser(static_cast<XmlBuilder*>(context)->parser, XML_FALSE);
  }
};

}  // namespace

const XmlElement& XmlElement::Child(std::string_view child_name) const {
  static const XmlElement kMissing;
  const auto found = std::find_if(children.begin(), children.end(),
                                  [&](const XmlElement& child) { return child.name == child_name; });
  return found == children.end() ? kMissing : *found;
}

XmlElement ParseXml(std::string_view document) {
  // A server keeps a slow request alive with white space, which XML does not allow before the declaration.
  document.remove_prefix(std::min(document.find_first_not_of(" \t\r\n"), document.size()));
  const std::unique_ptr<XML_ParserStruct, decltype(&XML_ParserFree)> parser(XML_ParserCreate(nullptr),
                                                                            &XML_ParserFree);
  if (parser == nullptr) throw std::bad_alloc();
  XmlBuilder builder = {.parser = parser.get()};
  XML_SetUserData(parser.get(), &builder);
  XML_SetElementHandler(parser.get(), &XmlBuilder::OnStart, &XmlBuilder::OnEnd);
  XML_SetCharacterDataHandler(parser.get(), &XmlBuilder::OnText);
  XML_SetStartDoctypeDeclHandler(parser.get(), &XmlBuilder::OnDoctype);
  if (XML_Parse(parser.get(), document.data(), static_cast<int>(document.size()), XML_TRUE) !=
      XML_STATUS_OK) {
    return {};
  }
  return std::move(builder.open.front().children.front());
}

std::string EscapeXml(std::string_view text) {
  return absl::StrReplaceAll(std::string(text), {{"&", "&#38;"}, {"<", "&#60;"}, {">", "&#62;"}});
}

}  // namespace keyway::s3
