# SPDX-License-Identifier: Apache-2.0
"""A mock of S3 with Object Lock: it verifies every signature and requires a checksum for every upload."""

import base64
import hashlib
import hmac
import os
import re
import urllib.parse
from collections.abc import Callable
from xml.sax.saxutils import escape

from harness.mock_http import MockServer, Request, Response

UPLOAD_ID = "up&load/1"


def secret_of(access_key: str) -> str:
    return f"secret/of+{access_key}"


def error(status: int, code: str) -> Response:
    return Response(status, f"<Error><Code>{code}</Code><Message>From the mock.</Message></Error>")


def signer_of(request: Request) -> str:
    """Returns the access key of a valid Signature Version 4, or an empty string."""
    form = r"AWS4-HMAC-SHA256 Credential=([^/]*)/(\S+), ?SignedHeaders=(\S+), ?Signature=(\w+)"
    found = re.fullmatch(form, request.headers.get("Authorization", ""))
    if not found:
        return ""
    access_key, scope, signed, signature = found.groups()
    names = signed.split(";")
    query = urllib.parse.urlencode(sorted(request.query.items()), quote_via=urllib.parse.quote)
    headers = "".join(f"{name}:{request.headers[name]}\n" for name in names)
    parts = [
        request.method,
        request.path,
        query,
        headers,
        signed,
        hashlib.sha256(request.body).hexdigest(),
    ]
    canonical = hashlib.sha256("\n".join(parts).encode()).hexdigest()
    key = f"AWS4{secret_of(access_key)}".encode()
    for part in [
        *scope.split("/"),
        f"AWS4-HMAC-SHA256\n{request.headers['X-Amz-Date']}\n{scope}\n{canonical}",
    ]:
        key = hmac.digest(key, part.encode(), "sha256")
    is_covered = all(name.lower() in names for name in request.headers if name.lower().startswith("x-amz-"))
    return access_key if key.hex() == signature and is_covered else ""


class StrictStore(MockServer):
    """`objects` maps "BUCKET/KEY" to bytes. Tests replace `respond` to inject faults, and fall back on `serve`."""

    def __init__(self) -> None:
        self.objects: dict[str, bytes] = {}
        self.parts: dict[int, bytes] | None = None
        self.respond: Callable[[Request], Response | None] = self.serve
        super().__init__(lambda request: self.respond(request))

    def environment(self, with_keys: bool = True, **more: str) -> dict[str, str]:
        keys = {
            "AWS_ACCESS_KEY_ID": "static",
            "AWS_SECRET_ACCESS_KEY": secret_of("static"),
        }
        return {
            **os.environ,
            "AWS_ENDPOINT_URL_S3": self.url,
            **(keys if with_keys else {}),
            **more,
        }

    def identities(self) -> list[tuple[str, str | None]]:
        """The access key and the session token of each request."""
        return [(signer_of(request), request.headers["x-amz-security-token"]) for request in self.requests]

    def serve(self, request: Request) -> Response:
        if not signer_of(request):
            return error(403, "SignatureDoesNotMatch")
        name = urllib.parse.unquote(request.path)[1:]
        if ".localhost" in request.headers["Host"]:
            name = f"{request.headers['Host'].partition('.localhost')[0]}/{name}"
        if "list-type" in request.query:
            return self._list(name, request.query)
        if request.method == "PUT":
            return self._put(name, request)
        if request.method == "POST":
            return self._post(name, request)
        if request.method == "DELETE":
            if "uploadId" in request.query:
                self.parts = None
            else:
                self.objects.pop(name, None)
            return Response(204)
        if name not in self.objects:
            return error(404, "NoSuchKey")
        if "Range" not in request.headers:
            return Response(200, self.objects[name])
        first, _, last = request.headers["Range"].removeprefix("bytes=").partition("-")
        data = self.objects[name]
        return Response(206, data[int(first) : int(last) + 1] if first else data[-int(last) :])

    def _put(self, name: str, request: Request) -> Response:
        digest = hashlib.md5(request.body)
        if request.headers["Content-MD5"] != base64.b64encode(digest.digest()).decode():
            return error(400, "InvalidRequest")
        if "uploadId" not in request.query:
            self.objects[name] = request.body
        elif self.parts is None or request.query["uploadId"] != UPLOAD_ID:
            return error(404, "NoSuchUpload")
        else:
            self.parts[int(request.query["partNumber"])] = request.body
        return Response(headers={"ETag": f'"{digest.hexdigest()}"'})

    def _post(self, name: str, request: Request) -> Response:
        if "uploads" in request.query:
            self.parts = {}
            result = "InitiateMultipartUploadResult"
            return Response(body=f"<{result}><UploadId>{escape(UPLOAD_ID)}</UploadId></{result}>")
        if self.parts is None:
            return error(404, "NoSuchUpload")
        self.objects[name] = b"".join(part for _, part in sorted(self.parts.items()))
        self.parts = None
        return Response(body='  \n<?xml version="1.0"?><CompleteMultipartUploadResult/>')

    def _list(self, bucket: str, query: dict[str, str]) -> Response:
        """Returns two objects per page, with a continuation token that needs XML escaping."""
        names = sorted(name for name in list(self.objects) if name.startswith(bucket + query["prefix"]))
        start = int(query.get("continuation-token", "<&0").removeprefix("<&"))
        body = "<EncodingType>url</EncodingType>"
        for name in names[start : start + 2]:
            key = urllib.parse.quote_plus(name.removeprefix(bucket), safe="/")
            body += f"<Contents><Key>{key}</Key><Size>{len(self.objects.get(name, b''))}</Size></Contents>"
        if start + 2 < len(names):
            body += f"<NextContinuationToken>&lt;&amp;{start + 2}</NextContinuationToken>"
        return Response(body=f"<ListBucketResult>{body}</ListBucketResult>")
