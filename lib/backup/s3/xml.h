// SPDX-License-Identifier: Apache-2.0
//
// The XML documents of S3 and STS, parsed with Expat into a tree of elements. Attributes are not kept.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace keyway::s3 {

struct XmlElement {
  std::string name;  // Without its namespace prefix.
  std::string text;
  std::vector<XmlElement> children;

  // Returns the first child with this name, or an empty element if there is none.
  [[nodiscard]] const XmlElement& Child(std::string_view child_name) const;
};

// Returns the root element. Returns an empty element if the document is malformed, is nested too deeply or has a
// document type declaration, which could define entities.
XmlElement ParseXml(std::string_view document);

// Escapes `text` for use as the content of an element.
std::string EscapeXml(std::string_view text);

}  // namespace keyway::s3
