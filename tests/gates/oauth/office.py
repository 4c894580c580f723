"""An authorization server with real components in a FastAPI application, called without a socket."""

from __future__ import annotations

import base64
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

import httpx
from fastapi import FastAPI

from triplewire.broker.config import Config, PathsConfig, SecurityConfig
from triplewire.broker.errors import Unauthorized
from triplewire.broker.security.clients import OAuthClientDatabase
from triplewire.broker.security.keys import SigningKeyStore
from triplewire.broker.security.permissions import Permissions
from triplewire.broker.security.registration import RegistrationPolicy
from triplewire.broker.security.secrets import FailedAttemptLimiter, SecretHasher
from triplewire.broker.security.token_authority import TokenAuthority
from triplewire.broker.security.tokens import TokenGranter, TokenIssuer
from triplewire.gates.oauth.routes import create_oauth_routes
from triplewire.gates.oauth.server import AuthorizationComponents, AuthorizationServer
from triplewire.gates.origins import create_cookie_policy

if TYPE_CHECKING:
    from pathlib import Path

ISSUER = "https://broker.example:8443"
JSON = {"Content-Type": "application/json", "Accept": "application/json"}
PERMISSIONS = """
[groups.readers]
scopes = ["query", "subscribe"]
read = "*"

[clients.sensor]
scopes = ["query", "update", "subscribe"]
read = "*"
write = "*"

[clients.reader]
groups = ["readers"]

[clients.boss]
scopes = ["admin", "query"]

[clients.idle]
scopes = []

[default]
scopes = ["query"]
"""


def basic(client_id: str, secret: str) -> str:
    return "Basic " + base64.b64encode(f"{client_id}:{secret}".encode()).decode()


def registration_of(identity: Any, **members: Any) -> dict[str, Any]:
    register = {"client_identity": identity, "grant_types": ["client_credentials"]} | members
    return {"register": register}


@dataclass
class Office:
    """An authorization server with methods that act as its clients. Like the router, it authenticates bearer tokens."""

    folder: Path
    settings: dict[str, Any] = field(default_factory=dict)
    issuer: str = ISSUER
    address: str = "192.0.2.1"

    def __post_init__(self) -> None:
        self.security = SecurityConfig(
            **{"enabled": True, "algorithm": "ES256", "secret_kib": 64, "secret_rounds": 1} | self.settings
        )
        path = self.folder / "permissions.toml"
        if not path.exists():
            path.write_text(PERMISSIONS.replace('"*"', '["*"]'))
        self.paths = PathsConfig()
        self.permissions = Permissions(path)
        self.keys = SigningKeyStore(self.folder / "security", self.security)
        self.tokens = TokenIssuer(self.keys, self.issuer, "triplewire")
        self.clients = OAuthClientDatabase(
            self.folder / "security",
            max_clients=self.security.clients,
            max_token_lifetime_s=self.security.token_s,
        )
        self.guarded = TokenAuthority(self.tokens, self.permissions, self.clients)
        registration = RegistrationPolicy(self.security, self.permissions)
        self.parts = AuthorizationComponents(
            client_database=self.clients,
            secret_hasher=SecretHasher(self.security.secret_kib, self.security.secret_rounds),
            registration_policy=registration,
            failed_attempt_limiter=FailedAttemptLimiter(self.security.attempts_per_minute),
            token_granter=TokenGranter(self.security, registration, self.tokens, self.clients),
            token_issuer=self.tokens,
            signing_key_store=self.keys,
            on_revocation=self.guarded.notify_permissions_changed,
            issuer=self.issuer,
            max_token_lifetime_s=self.security.token_s,
            body_timeout_s=0.5,
        )
        self.server = AuthorizationServer(self.parts)
        self.application = FastAPI()
        self.application.include_router(create_oauth_routes(self.server, self.paths, create_cookie_policy(Config())))

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        bearer = dict(scope["headers"]).get(b"authorization", b"").decode("latin-1")
        if bearer.startswith("Bearer "):
            with suppress(Unauthorized):
                scope["triplewire.access"] = await self.guarded.verify_token(bearer.removeprefix("Bearer "))
        await self.application(scope, receive, send)

    def http(self, address: str | None = None) -> httpx.AsyncClient:
        transport = httpx.ASGITransport(self, client=(address or self.address, 4711))
        return httpx.AsyncClient(transport=transport, base_url="http://anything.example")

    async def post(self, path: str, *, address: str | None = None, **options: Any) -> httpx.Response:
        async with self.http(address) as http:
            return await http.post(path, **options)

    async def get(self, path: str, **options: Any) -> httpx.Response:
        async with self.http() as http:
            return await http.get(path, **options)

    async def delete(self, path: str, **options: Any) -> httpx.Response:
        async with self.http() as http:
            return await http.delete(path, **options)

    async def register(self, identity: str) -> str:
        """Register a client and return its secret."""
        # Administrators may register only from this machine.
        response = await self.post("/oauth/register", json=registration_of(identity), headers=JSON, address="127.0.0.1")
        assert response.status_code == 201, response.text
        return str(response.json()["credentials"]["client_secret"])

    async def token(self, client_id: str, secret: str, **options: Any) -> httpx.Response:
        """Request a token as SEPA's clients do."""
        headers = JSON | {"Authorization": basic(client_id, secret)}
        return await self.post("/oauth/token", headers=headers, content='""', **options)

    async def form_token(self, name: str, secret: str, **fields: str) -> httpx.Response:
        """Request a token with a form, as in RFC 6749."""
        data = {"grant_type": "client_credentials"} | fields
        return await self.post("/oauth/token", data=data, headers={"Authorization": basic(name, secret)})

    async def bearer(self, identity: str) -> dict[str, str]:
        """Register a client, get a token, and return it as an Authorization header."""
        response = await self.token(identity, await self.register(identity))
        return {"Authorization": f"Bearer {response.json()['access_token']}"}

    def close(self) -> None:
        self.server.close()
        self.clients.close()


@asynccontextmanager
async def opened(folder, **settings):
    office = Office(folder, settings)
    try:
        yield office
    finally:
        office.close()


def is_error(response: httpx.Response, status: int, code: str) -> bool:
    """Assert that the response is an uncached error in SEPA's format with this status and code, and return True."""
    document = response.json()
    assert set(document) == {"error", "status_code", "error_description"}, document
    assert document["status_code"] == response.status_code
    assert response.headers["content-type"].startswith("application/json")
    assert response.headers["cache-control"] == "no-store"
    assert len(document["error_description"]) > 10
    if status == 401:
        assert response.headers["www-authenticate"]
    assert (response.status_code, document["error"]) == (status, code), document
    return True
