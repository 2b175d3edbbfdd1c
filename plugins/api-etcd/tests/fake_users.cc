// SPDX-License-Identifier: Apache-2.0
#include "fake_users.h"

#include <cstring>

#include "keyway/plugin.hpp"

namespace keyway::api_etcd::testing {
namespace {

std::string ToText(kw_slice slice) { return std::string(View(slice)); }

void Set(const std::string& text, kw_credential* out) {
  out->len = static_cast<uint32_t>(text.copy(out->text, sizeof out->text));
}

}  // namespace

FakeUsers::FakeUsers() {
  names_ = {Slice("one"), Slice("two")};
  permissions_ = {{KW_PERMISSION_READ_WRITE, 0, Slice("a"), Slice("b")}};
}

uint32_t FakeUsers::Fill(const kw_request& request, kw_reply* reply) {
  const bool is_of_role = request.kind >= KW_REQ_ROLE_ADD && request.kind <= KW_REQ_ROLE_REVOKE_PERMISSION;
  const bool is_local = (request.flags & KW_REQ_SERIALIZABLE) != 0;
  last = std::to_string(request.kind);
  if (is_of_role && request.kind != KW_REQ_ROLE_LIST) {
    const auto& role = reinterpret_cast<const kw_role_request&>(request);
    last += " name=" + ToText(role.name);
    if (role.permission != nullptr) {
      last += " permission=" + std::to_string(role.permission->kind) + "[" + ToText(role.permission->key) +
              "," + ToText(role.permission->end) + "]";
    }
  } else if (!is_of_role && request.kind >= KW_REQ_USER_ADD && request.kind <= KW_REQ_USER_SECRET &&
             request.kind != KW_REQ_USER_LIST) {
    const auto& user = reinterpret_cast<const kw_user_request&>(request);
    last += " name=" + ToText(user.name) + " secret=" + ToText(user.secret) + " role=" + ToText(user.role) +
            " flags=" + std::to_string(user.user_flags);
    if (user.name.len == 0 && request.kind == KW_REQ_USER_ADD) return KW_DETAIL_USER_EMPTY;
  }
  if (request.kind == KW_REQ_USER_GET && !may_see_users) return KW_DETAIL_PERMISSION_DENIED;
  if (request.kind == KW_REQ_USER_SECRET && secret_failure != 0) return secret_failure;
  info_ = {};
  info_.size = sizeof info_;
  info_.is_enabled = is_enabled && (is_known_locally || !is_local) ? 1 : 0;
  info_.revision = revision;
  info_.names = names_.data();
  info_.name_count = names_.size();
  info_.permissions = permissions_.data();
  info_.permission_count = permissions_.size();
  if (request.kind == KW_REQ_USER_SECRET) {
    ++secret_count;
    info_.secret = Slice(secret);
    info_.token_key = is_known_locally || !is_local ? Slice(token_key) : kw_slice{};
  }
  reply->auth = &info_;
  return 0;
}

int32_t FakeUsers::Authenticate(const kw_evidence& evidence, kw_principal* out, kw_completion* completion) {
  if (is_overloaded) return Refuse(completion, KW_RESOURCE_EXHAUSTED, "the queue is full");
  std::string name = ToText(evidence.primary);
  if (evidence.kind == KW_EVIDENCE_PASSWORD) {
    if (ToText(evidence.sealed) != "sealed:" + ToText(evidence.secondary)) {
      return Refuse(completion, KW_UNAUTHENTICATED, "other: another password");
    }
  } else {
    ++token_count;
    const size_t first = name.find('@'), last_at = name.rfind('@');
    if (first == last_at || name.substr(last_at + 1) != ToText(evidence.token_key)) {
      return Refuse(completion, KW_UNAUTHENTICATED, "other: no such token");
    }
    out->shown_at = std::stoull(name.substr(first + 1));
    out->holds_ns = token_holds_ns;
    name.resize(first);
  }
  out->len = static_cast<uint32_t>(name.copy(out->name, sizeof out->name));
  return KW_OK;
}

int32_t FakeUsers::Seal(const kw_host*, kw_slice password, kw_credential* out, kw_completion* completion) {
  if (password.len > 72) {
    return Refuse(completion, KW_INVALID_ARGUMENT, "bcrypt: password length exceeds 72 bytes");
  }
  Set("sealed:" + ToText(password), out);
  completion->done(completion, KW_OK, nullptr);
  return KW_PENDING;
}

int32_t FakeUsers::IssueToken(const kw_host*, const kw_principal* principal, kw_slice token_key,
                              kw_credential* out, kw_error*) {
  Set(std::string(principal->name, principal->len) + "@" + std::to_string(principal->shown_at) + "@" +
          ToText(token_key),
      out);
  return KW_OK;
}

}  // namespace keyway::api_etcd::testing
