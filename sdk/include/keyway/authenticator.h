/* SPDX-License-Identifier: Apache-2.0
 *
 * keyway.authenticator/1: who is at the other end, and the TLS material of this node. Decisions about
 * permissions stay in the kernel, since they must be the same on every member.
 *
 * The authenticators that know a kind of evidence form a chain, in the order of their sections: see KW_AUTH_CHAINS. An
 * instance is also created, without a start, to ask for `caps` while the configuration is checked. */
#ifndef KEYWAY_AUTHENTICATOR_H
#define KEYWAY_AUTHENTICATOR_H

#include "keyway/abi.h"

#ifdef __cplusplus
extern "C" {
#endif

#define KW_AUTHENTICATOR "keyway.authenticator/1"

enum {
  KW_EVIDENCE_X509 = 1, /* primary: leaf DER; secondary: the rest of the chain, DER after DER */
  KW_EVIDENCE_PASSWORD =
      2, /* primary: a user's name; secondary: the password; sealed: what seal() gave for it */
  KW_EVIDENCE_TOKEN = 3, /* primary: a token of issue_token(), of any member */
  KW_EVIDENCE_END        /* one more than the last; no kind */
};
typedef struct kw_evidence {
  uint32_t size, kind;
  kw_slice role;      /* "client" or "peer" */
  kw_slice primary;   /* by kind */
  kw_slice secondary; /* by kind */
  kw_slice address;   /* "127.0.0.1:40312" */
  kw_slice sealed; /* PASSWORD: of kw_auth_info; empty: there is no such user, or nobody may use a password */
  kw_slice token_key; /* PASSWORD, TOKEN: of kw_auth_info */
  uint64_t remaining; /* since 1.2, set by the host: the number of authenticators that follow in the chain */
} kw_evidence;

enum { KW_PRINCIPAL_EXTERNAL = 1 /* `name` is not a stored user: see KW_AUTH_EXTERNAL */ };
typedef struct kw_principal {
  uint32_t size;
  uint32_t len;
  char name[248];    /* not NUL-terminated */
  uint64_t shown_at; /* TOKEN: the revision of the users (kw_auth_info) at which it was issued. Else 0 */
  uint64_t holds_ns; /* TOKEN: for so long the answer is good without another question. Else 0 */
  /* Since 1.2. These fields belong to the result of kw_authenticator.authenticate(). Check `size` first, for
   * example with kw_mark_external(). */
  uint32_t flags, reserved; /* KW_PRINCIPAL_ */
  /* TOKEN: it expires after this time, and open streams end then. Leave the host's value for a token that never expires.
   * 0 means that it has expired. If the plugin's headers or the host are older than 1.8, 0 means never. */
  uint64_t lifetime_ns;
  const kw_writer *groups;  /* [done] set by the host. EXTERNAL: call write() once for each group */
  /* [done] set by the host. PASSWORD with EXTERNAL: write a session token of at most 2040 bytes, which this
   * authenticator accepts as TOKEN on every member, with the same groups. With login(), the host does this.
   * Since 1.8, write an empty slice when a call leaves the plugin's queue. CANCELLED means that its client has left. While
   * that queue moves, the passwords in it have no deadline. */
  const kw_writer *session;
} kw_principal;

/* Marks the result of authenticate() as an external identity. Returns 0 if the host is older than ABI 1.2. The plugin
 * must then refuse the evidence, because that host would take the name for a stored user. */
static inline int kw_mark_external(kw_principal *out) {
  if (out->size <= offsetof(kw_principal, session) || out->groups == NULL) return 0;
  out->flags |= KW_PRINCIPAL_EXTERNAL;
  return 1;
}

/* What becomes of a password, or a token: `len` bytes of text. */
typedef struct kw_credential {
  uint32_t size, len;
  char text[2040]; /* not NUL-terminated */
} kw_credential;

/* kw_authenticator.caps: the kinds of evidence that it knows, 1 << KW_EVIDENCE_. 0: X509 alone. */
#define KW_KNOWS(evidence_kind) (1u << (evidence_kind))

/* Since 1.2: further bits of kw_authenticator.caps. */
enum {
  /* authenticate() returns NOT_FOUND for evidence that is not meant for it, and the host asks the next authenticator.
   * UNAUTHENTICATED is then final. Without this bit, the host asks the next one after UNAUTHENTICATED for a token or a
   * password, and an authenticator of certificates must be the last of its chain. Any other error ends the chain. */
  KW_AUTH_CHAINS = 65536,
  /* It returns external identities, which need no stored user. The host maps their names and groups to roles with the
   * options of KW_MAPPING_FIELDS, and refuses an identity that no mapping matches. */
  KW_AUTH_EXTERNAL = 131072,
  /* A client may send one of its tokens as a password. The host presents the password of each login to it as TOKEN,
   * before the chain of passwords, and ignores the user name. Needs KW_AUTH_CHAINS. */
  KW_AUTH_TOKEN_AS_PASSWORD = 262144
};

/* Since 1.5: a further bit of kw_authenticator.caps. The plugin checks passwords with login(), and the host issues the
 * sessions. It implies KW_AUTH_CHAINS and KW_AUTH_EXTERNAL, and excludes KW_KNOWS(KW_EVIDENCE_PASSWORD). A plugin with
 * only this bit needs no other function. Its options include KW_LOGIN_FIELDS. */
enum { KW_AUTH_LOGIN = 524288 };

/* Since 1.2: four elements for the kw_config_field array of a plugin with KW_AUTH_EXTERNAL. The host reads them. Since
 * 1.5 the three lists of rules can change at runtime, even if the plugin has no live options. */
/* clang-format off */
#define KW_MAPPING_FIELDS \
  {"group_roles", "strings", "[]", "Rules of the form GROUP=ROLE. Members of the group get the role."}, \
  {"name_roles", "strings", "[]", "Rules of the form NAME=ROLE. The identity with this name gets the role."}, \
  {"name_users", "strings", "[]", "Rules of the form NAME=USER. The identity gets the rights of this stored user."}, \
  {"name_prefix", "string", "external:", "Text that precedes the identity's name in the audit log and in traces."}

/* Since 1.5: six elements for the kw_config_field array of a plugin with KW_AUTH_LOGIN. The host reads them. */
#define KW_LOGIN_FIELDS \
  KW_MAPPING_FIELDS, \
  {"login_timeout", "duration(10..5m)", "5s", "Time after which a login fails if the plugin has not answered."}, \
  {"session_lifetime_max", "duration(1s..720h)", "24h", "Upper limit for the lifetime of a login's session."}
/* clang-format on */

/* Since 1.5: the credentials that login() checks. */
typedef struct kw_login {
  uint32_t size, reserved;
  kw_slice name, password; /* [call] as the client sent them: any bytes, including zero bytes */
  kw_slice address;        /* [call] "127.0.0.1:40312" */
  uint64_t timeout_ns;     /* the time left until the host fails this login; never 0 */
} kw_login;

/* Since 1.5: the identity that login() has proven. The host sets `size` and the writers [call]. */
typedef struct kw_login_result {
  uint32_t size, reserved;
  const kw_writer *name;   /* the directory's spelling of the name; without a write(), kw_login.name is used */
  const kw_writer *groups; /* call write() once for each group; the login fails beyond 1 MiB in all */
  /* Of the session. The option session_lifetime_max limits it. Leave the host's value for one hour. 0 means that the
   * credentials have expired. If the plugin's headers or the host are older than 1.8, 0 means one hour. */
  uint64_t lifetime_ns;
} kw_login_result;

enum { KW_TLS_REQUIRE_PEER_CERTIFICATE = 1 };

/* PEM material; a user asks again from time to time and takes it over when `generation` moved. */
typedef struct kw_tls kw_tls;
struct kw_tls {
  uint32_t size, flags; /* KW_TLS_ */
  uint64_t generation;
  kw_slice chain, key, roots, crl; /* [release] PEM */
  kw_slice min_version;            /* [release] "1.2" or "1.3" */
  kw_slice ciphers;                /* [release] OpenSSL list, empty: default */
  void (*release)(kw_tls *tls);    /* [any] */
};

typedef struct kw_authenticator {
  uint32_t size, caps;
  /* [any] *evidence and *out are [done]. UNAUTHENTICATED with the reason in the text, one of these words
   * and a colon first: expired, not_yet_valid, unknown_ca, revoked, no_identity (no such name in it),
   * bad_certificate, other. A user asks again about open connections when `generation` moved, and closes
   * those that are refused then. RESOURCE_EXHAUSTED: too many questions at a time.
   * The host logs the text, so it must not quote a token or a password. With the detail KW_DETAIL_REASON_IS_PUBLIC the
   * client receives the text too. NOT_FOUND: see KW_AUTH_CHAINS. */
  int32_t (*authenticate)(kw_plugin *plugin, const kw_evidence *evidence, kw_principal *out,
                          kw_completion *completion);
  /* [any] Who knows X509. Material for `role`: "client-server", "peer-server", "peer-client". *out == NULL:
   * this role speaks plain text. The host asks the last authenticator of the chain. */
  int32_t (*tls)(kw_plugin *plugin, const char *role, kw_tls **out, kw_error *error);
  /* [any] Who knows PASSWORD. What the members keep of a password, for `sealed` of the evidence: as good as
   * nobody finds the password by it. `password` and *out are [done]. INVALID_ARGUMENT: it is none.
   * UNIMPLEMENTED: the host asks the next authenticator. */
  int32_t (*seal)(kw_plugin *plugin, kw_slice password, kw_credential *out, kw_completion *completion);
  /* [any] Who knows TOKEN. A token by which every member knows `principal` with its shown_at. FAILED_PRECONDITION:
   * this member has no key to sign one. After that code or UNIMPLEMENTED the host asks the next authenticator. */
  int32_t (*issue_token)(kw_plugin *plugin, const kw_principal *principal, kw_slice token_key,
                         kw_credential *out, kw_error *error);
  /* Since 1.5, with KW_AUTH_LOGIN. Checks a name and a password. It runs on the host's login threads, concurrently, and
   * may block. The host never presents the name of a stored user who has a password. Returns
   *   KW_OK            the password is right. The identity is external, whatever its name.
   *   UNAUTHENTICATED  the password is wrong or empty. The host logs the text, which must not quote the password.
   *   NOT_FOUND        the name is unknown, so the host asks the next authenticator.
   *   any other code   the plugin cannot decide now. The host logs the text, and the client receives UNAVAILABLE.
   * After timeout_ns the host fails the login and ignores the result. It does not call stop() while a call runs. */
  int32_t (*login)(kw_plugin *plugin, const kw_login *login, kw_login_result *out, kw_error *error);
} kw_authenticator;

#ifdef __cplusplus
}
#endif
#endif /* KEYWAY_AUTHENTICATOR_H */
