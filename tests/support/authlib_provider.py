"""OpenID Connect provider built on Authlib. Tests run it as a program through `identity_provider`.

It serves discovery and JWKS, and issues RFC 9068 JWTs for the client credentials grant (RFC 6749, section 4.4).
"""

from __future__ import annotations

import gzip
import json
import os
import sys
import threading
import time
from collections import Counter
from http.server import BaseHTTPRequestHandler
from urllib.parse import parse_qsl

from quiet_server import QuietServer

os.environ["AUTHLIB_INSECURE_TRANSPORT"] = "1"  # the provider only listens on loopback

from authlib.oauth2.rfc6749 import AuthorizationServer, ClientMixin, OAuth2Request
from authlib.oauth2.rfc6749.grants import ClientCredentialsGrant
from authlib.oauth2.rfc6749.requests import BasicOAuth2Payload
from authlib.oauth2.rfc9068 import JWTBearerTokenGenerator
from authlib.oidc.discovery import OpenIDProviderMetadata
from joserfc.jwk import RSAKey

CLIENT, SECRET = "app", "the-app's-secret"
DISCOVERY, JWKS, TOKEN = "/.well-known/openid-configuration", "/jwks", "/token"


class ProviderState:
    """Signing key, injected faults and request counts of the test identity provider."""

    def __init__(self):
        self.issuer = ""
        self.overrides = {}
        self.asked = Counter()
        self.rotate()

    def rotate(self):
        self.key = RSAKey.generate_key(2048, {"use": "sig", "alg": "RS256"}, auto_kid=True)

    def metadata(self):
        """Return the provider metadata (OpenID Connect Discovery 1.0, section 3)."""
        metadata = OpenIDProviderMetadata(
            issuer=self.overrides.get("issuer", self.issuer),
            authorization_endpoint=f"{self.issuer}/authorize",
            token_endpoint=self.issuer + TOKEN,
            jwks_uri=self.overrides.get("jwks_uri", self.issuer + JWKS),
            response_types_supported=["code"],
            subject_types_supported=["public"],
            id_token_signing_alg_values_supported=["RS256"],
            grant_types_supported=["client_credentials"],
        )
        metadata.validate_response_types_supported()
        metadata.validate_subject_types_supported()
        metadata.validate_id_token_signing_alg_values_supported()
        return dict(metadata)

    def jwks(self):
        found = {"keys": [self.key.as_dict(private=False)]}
        if "padding" in self.overrides:
            found["padding"] = "x" * self.overrides["padding"]
        return found


class OAuthClient(ClientMixin):
    """The only OAuth client that the test provider knows."""

    def get_client_id(self):
        return CLIENT

    def get_allowed_scope(self, scope):
        return scope or ""

    def check_client_secret(self, secret):
        return secret == SECRET

    def check_endpoint_auth_method(self, method, *_):
        return method in {"client_secret_basic", "client_secret_post"}

    def check_grant_type(self, grant_type):
        return grant_type == "client_credentials"


class AccessTokenGenerator(JWTBearerTokenGenerator):
    """Generator of JWT access tokens."""

    def __init__(self, state):
        super().__init__(state.issuer, expires_generator=lambda *_: 3600)
        self.state = state

    def get_jwks(self):
        return {"keys": [self.state.key.as_dict(private=True)]}

    def get_audiences(self, *_):
        return self.state.overrides.get("audience", "triplewire")

    def get_extra_claims(self, *_):
        return self.state.overrides.get("claims", {})


class FormRequest(OAuth2Request):
    """Token request whose form body has already been parsed."""

    @property
    def form(self):
        return self.payload.data


class ProviderAuthorizationServer(AuthorizationServer):
    """Authlib authorization server that connects the HTTP handler to the grant."""

    def __init__(self, state):
        super().__init__()
        self.register_grant(ClientCredentialsGrant)
        self.register_token_generator("default", AccessTokenGenerator(state))

    def query_client(self, client_id):
        return OAuthClient() if client_id == CLIENT else None

    def save_token(self, *_):
        pass

    def send_signal(self, *_, **__):
        pass

    def create_oauth2_request(self, request):
        url, headers, form = request
        made = FormRequest("POST", url, headers=headers)
        made.payload = BasicOAuth2Payload(form)
        return made

    def handle_response(self, status, body, headers):
        return status, body, headers


class ProviderRequestHandler(BaseHTTPRequestHandler):
    """HTTP handler for the provider's endpoints and for /control."""

    protocol_version = "HTTP/1.1"
    state: ProviderState
    oauth: ProviderAuthorizationServer

    def do_GET(self):
        state, overrides = self.state, self.state.overrides
        if self.path == "/control":
            return self.answer(200, dict(state.asked))
        state.asked[self.path] += 1
        time.sleep(overrides.get("delay", 0))
        if "redirect" in overrides:
            return self.answer(302, {}, {"Location": overrides["redirect"]})
        if "status" in overrides:
            return self.answer(overrides["status"], {})
        document = {DISCOVERY: state.metadata, JWKS: state.jwks}.get(self.path)
        return self.answer(200, document()) if document else self.answer(404, {})

    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        if self.path == "/control":
            self.tell(json.loads(body))
            return self.answer(200, {})
        self.state.asked[self.path] += 1
        request = self.state.issuer + self.path, self.headers, dict(parse_qsl(body))
        return self.answer(*self.oauth.create_token_response(request))

    def tell(self, overrides):
        if overrides.pop("rotate", False):
            self.state.rotate()
        together = self.state.overrides | overrides
        self.state.overrides = {name: value for name, value in together.items() if value is not None}

    def answer(self, status, body, headers=()):
        content = json.dumps(body).encode()
        self.send_response(status)
        if self.state.overrides.get("compress"):
            content = gzip.compress(content)
            self.send_header("Content-Encoding", "gzip")
        for name, value in dict(headers).items():
            if name.lower() not in {"content-type", "content-length"}:
                self.send_header(name, value)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        try:
            self.wfile.write(content)
        except OSError:  # the client disconnected
            self.close_connection = True

    def log_message(self, *_):
        pass


def main(port):
    """Print the issuer URL, then serve until the test closes standard input."""
    ProviderRequestHandler.state = state = ProviderState()
    http = QuietServer(("127.0.0.1", port), ProviderRequestHandler)
    state.issuer = f"http://127.0.0.1:{http.server_port}"
    ProviderRequestHandler.oauth = ProviderAuthorizationServer(state)
    print(state.issuer, flush=True)
    threading.Thread(target=lambda: (sys.stdin.read(), os._exit(0)), daemon=True).start()
    http.serve_forever()


if __name__ == "__main__":
    main(int(sys.argv[1]))
