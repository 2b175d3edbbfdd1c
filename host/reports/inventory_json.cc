// SPDX-License-Identifier: Apache-2.0
#include "host/reports/inventory_json.h"

#include "text/quote_json.h"

namespace keyway {
namespace {

void AppendField(std::string_view name, std::string_view text, std::string* out) {
  AppendQuotedJson(name, out);
  out->push_back(':');
  AppendQuotedJson(text, out);
  out->push_back(',');
}

void AppendTexts(const std::vector<std::string>& texts, std::string* out) {
  out->push_back('[');
  for (size_t i = 0; i < texts.size(); ++i) {
    if (i != 0) out->push_back(',');
    AppendQuotedJson(texts[i], out);
  }
  out->push_back(']');
}

// Support bundles contain the inventory, and must not tell who has which role.
bool IsIdentityRule(const Option& option) {
  const std::string& key = option.key;
  return !option.values.empty() &&
         (key == "group_roles" || key == "name_roles" || key == "name_users" || key == "required_claims");
}

// Masks the user, the password and the query of a URL. Other texts stay unchanged.
std::string MaskUrlCredentials(std::string text) {
  const size_t scheme_end = text.find("://");
  if (scheme_end == std::string::npos || text.starts_with("unix")) return text;
  const size_t host = scheme_end + 3;
  const size_t query = text.find('?', host);
  const size_t at_sign = text.rfind('@');
  const bool has_user = at_sign != std::string::npos && at_sign >= host;
  // Either the password contains a question mark, or the query contains an at sign.
  if (has_user && query < at_sign) return text.substr(0, host).append("***");
  if (query != std::string::npos) text.erase(query + 1).append("***");
  return has_user ? text.substr(0, host).append("***").append(text, at_sign) : text;
}

void AppendOption(const Option& option, std::string* out) {
  std::vector<std::string> values;
  values.reserve(option.values.size());
  for (const std::string& value : option.values) values.push_back(MaskUrlCredentials(value));
  out->push_back('{');
  AppendField("key", option.key, out);
  out->append("\"value\":");
  if (option.is_secret || IsIdentityRule(option)) {
    AppendQuotedJson("***", out);
  } else if (option.is_list) {
    AppendTexts(values, out);
  } else {
    AppendQuotedJson(values.empty() ? "" : values[0], out);
  }
  out->append(",\"line\":").append(std::to_string(option.line)).append("}");
}

void AppendItem(const InventoryItem& item, bool is_for_admin, std::string* out) {
  const Manifest& manifest = item.manifest;
  out->push_back('{');
  AppendField("section", item.section, out);
  AppendField("id", manifest.id, out);
  AppendField("version", manifest.version, out);
  AppendField("abi", std::to_string(manifest.abi_major) + "." + std::to_string(manifest.abi_minor), out);
  AppendField("license", manifest.license, out);
  AppendField("stability", manifest.stability, out);
  out->append("\"provides\":");
  AppendTexts(manifest.provides, out);
  out->append(",\"needs\":");
  AppendTexts(manifest.needs, out);
  out->append(",\"options\":[");
  for (size_t i = 0; is_for_admin && i < item.options.list.size(); ++i) {
    if (i != 0) out->push_back(',');
    AppendOption(item.options.list[i], out);
  }
  out->append("]}");
}

}  // namespace

std::string InventoryJson(const PluginInventory& inventory, bool is_for_admin) {
  const std::vector<InventoryItem>& items = inventory.items;
  std::string out = "{";
  AppendField("check", inventory.check_level, &out);
  out.append("\"plugins\":[");
  for (size_t i = 0; i < items.size(); ++i) {
    if (i != 0) out.push_back(',');
    AppendItem(items[i], is_for_admin, &out);
  }
  return out.append("]}");
}

std::string FormatNodeOptionsJson(const Config& config) {
  std::string out = "[";
  for (const Config::KernelSection& section : config.kernel_sections) {
    for (Option option : section.options.list) {
      option.key.insert(0, section.label + ".");
      // The other lists hold command lines, which may have credentials.
      option.is_secret = option.is_secret || (option.is_list && option.key != "cluster.standby_peer_urls");
      if (out.size() > 1) out.push_back(',');
      AppendOption(option, &out);
    }
  }
  Option members;
  members.key = "cluster.members";
  members.is_list = true;
  for (const MemberConfig& member : config.members)
    members.values.insert(members.values.end(), member.urls.begin(), member.urls.end());
  if (out.size() > 1) out.push_back(',');
  AppendOption(members, &out);
  return out.append("]");
}

}  // namespace keyway
