# SPDX-License-Identifier: Apache-2.0
"""Imitations of the logins of Google, Okta, Keycloak and Dex. The user ada is always logged in, and is in the group dev."""

import base64
import hashlib
import json
import secrets
import time
import urllib.parse
from typing import Any

from harness import oidc
from harness.mock_http import Request, Response

CLIENT_SECRET = "confidential+client/secret"
Form = dict[str, str]


def reply(body: dict[str, Any], status: int = 200) -> Response:
    headers = {"Content-Type": "application/json", "Access-Control-Allow-Origin": "*"}
    return Response(status, json.dumps(body), headers)


def hash_text(text: str, size: int = 32) -> str:
    return oidc.encode(hashlib.sha256(text.encode()).digest()[:size])


class Provider(oidc.Issuer):
    """The authorization code flow with PKCE. A `login` is the query of an authorization request."""

    scopes: tuple[str, ...] = ("openid", "profile", "email", "groups", "offline_access")

    def __init__(self, key: oidc.Key) -> None:
        super().__init__(key)
        self.discovery |= {
            "authorization_endpoint": f"{self.url}/auth",
            "token_endpoint": f"{self.url}/token",
            "scopes_supported": self.scopes,
        }
        self.lifetime_s = 3600
        self.clock_ahead_s = 0
        self.overrides: dict[str, Any] = {}  # Claims that replace those of each ID token.
        self.logins: dict[str, Form] = {}  # By code or refresh token.

    def list_requests(self, path: str) -> list[Request]:
        return [request for request in self.requests if request.path == path]

    def sign(self, **claims: Any) -> str:
        now = int(time.time()) + self.clock_ahead_s
        defaults: dict[str, Any] = {"groups": None, "iat": now, "exp": now + self.lifetime_s}
        return self.keys[0].issue(self.url, **defaults | claims)

    def make_code(self, login: Form) -> str:
        code = secrets.token_urlsafe()
        self.logins[code] = login
        return code

    def make_tokens(self, login: Form) -> Form:
        access_token = self.make_access_token()
        claims = {"nonce": login.get("nonce"), "at_hash": hash_text(access_token, 16)}
        id_token = self.sign(**claims | self.make_id_claims(login) | self.overrides)
        refresh = {"refresh_token": self.make_code(login)} if self.grants_refresh(login) else {}
        return {"id_token": id_token, "access_token": access_token, **refresh}

    def make_id_claims(self, _login: Form) -> dict[str, Any]:
        return {}

    def make_access_token(self) -> str:
        return secrets.token_urlsafe()

    def grants_refresh(self, login: Form) -> bool:
        return "offline_access" in login["scope"].split()

    def authorize(self, login: Form) -> Response:
        is_valid = set(login["scope"].split()) <= set(self.scopes)
        result = {"code": self.make_code(login)} if is_valid else {"error": "invalid_scope"}
        query = urllib.parse.urlencode({**result, "state": login["state"]})
        return Response(302, headers={"Location": f"{login['redirect_uri']}?{query}"})

    def redeem(self, request: Request) -> Response:
        form = dict(urllib.parse.parse_qsl(request.body.decode()))
        is_code = form["grant_type"] == "authorization_code"
        login = self.logins.pop(form["code" if is_code else "refresh_token"], None)
        if login is None:
            return reply({"error": "invalid_grant"}, 400)
        expected = (login["code_challenge"], login["redirect_uri"])
        if is_code and (hash_text(form["code_verifier"]), form["redirect_uri"]) != expected:
            return reply({"error": "invalid_grant"}, 400)
        return reply(self.make_tokens(login))

    def _respond(self, request: Request) -> Response:
        if request.path == "/auth":
            return self.authorize(request.query)
        if request.path == "/token":
            return self.redeem(request)
        response = super()._respond(request)
        response.headers["Access-Control-Allow-Origin"] = "*"
        return response


class Google(Provider):
    """Demands the client secret, and has neither groups nor the scope offline_access."""

    scopes = ("openid", "email", "profile")

    def make_id_claims(self, login: Form) -> dict[str, Any]:
        email = {"email": "ada@example.com", "email_verified": True, "hd": "example.com"}
        return {"sub": "1001", **(email if "email" in login["scope"].split() else {})}

    def grants_refresh(self, login: Form) -> bool:
        return login.get("access_type") == "offline" and "consent" in login.get("prompt", "")

    def redeem(self, request: Request) -> Response:
        if "Authorization" not in request.headers:
            return reply({"error": "invalid_request", "error_description": "client_secret is missing."}, 400)
        given = urllib.parse.unquote_plus(
            base64.b64decode(request.headers["Authorization"].split()[1]).decode()
        )
        if given != f"keyway:{CLIENT_SECRET}":
            # Unlike Google, it echoes the secret, so that a test can look for leaks.
            return reply({"error": "invalid_client", "error_description": given}, 401)
        return super().redeem(request)


class Okta(Provider):
    """Has the groups only at the UserInfo endpoint, and needs id_token_hint for a logout."""

    def __init__(self, key: oidc.Key) -> None:
        super().__init__(key)
        self.discovery["end_session_endpoint"] = f"{self.url}/logout"
        self.user_info = reply({"sub": "ada", "groups": ["dev"]})
        self.issued: list[Form] = []

    def make_tokens(self, login: Form) -> Form:
        self.issued.append(super().make_tokens(login))
        return self.issued[-1]

    def _respond(self, request: Request) -> Response:
        if request.path == "/userinfo":
            known = [f"Bearer {tokens['access_token']}" for tokens in self.issued]
            return self.user_info if request.headers["Authorization"] in known else Response(401)
        if request.path == "/logout":
            is_known = request.query.get("id_token_hint") in [tokens["id_token"] for tokens in self.issued]
            status, text = (200, "Signed out") if is_known else (400, "Bad Request")
            return Response(status, text, {"Content-Type": "text/plain"})
        return super()._respond(request)


class Keycloak(Provider):
    """Has the realm's roles only in the access token, whose audience is account."""

    scopes = ("openid", "profile", "email", "roles", "offline_access")

    def make_access_token(self) -> str:
        return self.sign(aud="account", azp="keyway", typ="Bearer", realm_access={"roles": ["dev"]})

    def grants_refresh(self, _login: Form) -> bool:
        return True


class Dex(Provider):
    """Sends the groups only for the scope groups."""

    def make_id_claims(self, login: Form) -> dict[str, Any]:
        return {"groups": ["dev"]} if "groups" in login["scope"].split() else {}
