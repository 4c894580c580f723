"""Broker with TLS, an authorization server and permissions, and its clients, for tests over real sockets."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Self

import httpx

from triplewire.broker.runtime.owner_file import OwnerFile

from .certificates import LocalAuthority
from .running import RunningBroker
from .subscriber import Subscriber
from .waiting import TIMEOUT_S

if TYPE_CHECKING:
    from pathlib import Path

# Client permissions for most tests; `nobody` may only register.
PERMISSIONS = """
[clients.all]
scopes = ["query", "update", "subscribe", "publish"]
read = ["*"]
append = ["*"]
write = ["*"]

[clients.some]
scopes = ["query", "update", "subscribe"]
read = ["http://localhost/g"]
append = ["*"]
write = ["http://localhost/g", "http://localhost/hidden"]

[clients.reader]
scopes = ["query"]
read = ["*"]

[clients.admin]
scopes = ["query", "update", "subscribe", "publish", "admin"]
read = ["*"]
append = ["*"]
write = ["*"]

[clients.nobody]
scopes = []
"""


class SecuredBroker:
    """Secured broker process with its files in `directory`; `settings` have the form `section.key=value`."""

    def __init__(
        self,
        directory: Path,
        *settings: str,
        permissions: str | None = PERMISSIONS,
        env: dict[str, str] | None = None,
        config: Path | None = None,
    ) -> None:
        self.authority = LocalAuthority(directory)
        self.permissions = directory / "permissions.toml"
        self.security_directory = directory / "security"
        given = [
            "security.enabled=true",
            f"security.directory={self.security_directory}",
            "security.secret_kib=1024",
            "log.level=DEBUG",
            *settings,
        ]
        if permissions is not None:
            self.permissions.write_text(permissions, encoding="utf-8")
            given.append(f"security.permissions={self.permissions}")
        arguments = [part for setting in given for part in ("--set", setting)]
        arguments += [] if config is None else ["--config", str(config)]
        self.running = RunningBroker.start(*self.authority.settings(), *arguments, env=env)
        self.tokens: list[str] = []
        self._secrets: dict[str, str] = {}
        self.http = httpx.Client(base_url=self.running.https, verify=self.authority.context(), timeout=TIMEOUT_S)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.http.close()
        if self.running.alive:
            log = self.running.log
            sensitive_texts = {token.rpartition(".")[2] for token in self.tokens} | set(self._secrets.values())
            leaked = [secret for secret in sensitive_texts if secret in log]
            with self.running.log_path.open(encoding="utf-8", errors="replace") as log_file:  # `stop` deletes it
                status = self.running.stop()
                assert not leaked, "a token or secret is in the log"
                assert status == 0, f"the broker exited with {status}:\n{log_file.read()[-4000:]}"

    def secret(self, identity: str) -> str:
        """Return an identity's client secret, registering the identity on first use."""
        if identity not in self._secrets:
            asked = {"register": {"client_identity": identity, "grant_types": ["client_credentials"]}}
            answer = self.http.post("/oauth/register", json=asked)
            assert answer.status_code == 201, answer.text
            self._secrets[identity] = answer.json()["credentials"]["client_secret"]
        return self._secrets[identity]

    def token(self, identity: str = "all") -> str:
        """Request a new access token for an identity."""
        form = {"grant_type": "client_credentials"}
        answer = self.http.post("/oauth/token", data=form, auth=(identity, self.secret(identity)))
        assert answer.status_code == 200, answer.text
        self.tokens.append(answer.json()["access_token"])
        return self.tokens[-1]

    def headers(self, identity: str = "all") -> dict[str, str]:
        return {"Authorization": f"Bearer {self.token(identity)}"}

    def invite(self, name: str, role: str = "viewer", **fields: Any) -> str:
        """Invite a person as the broker's owner, and return the sign-in link."""
        form = {"name": name, "role": role, **fields}
        answer = self.http.post("/oauth/invitations", data=form, headers=self.owner_headers())
        assert answer.status_code == 201, answer.text
        self.tokens.append(answer.json()["code"])
        return f"{self.running.https}/#dashboards?invitation={self.tokens[-1]}"

    def owner_headers(self) -> dict[str, str]:
        self.tokens.append(OwnerFile.read(self.security_directory).key)
        return {"Authorization": f"Bearer {self.tokens[-1]}"}

    def invited_headers(self, name: str, role: str = "viewer") -> dict[str, str]:
        """Invite a person, use the link, and return the header with that person's token."""
        code = self.invite(name, role).rpartition("=")[2]
        self.http.cookies.clear()  # a new session would end the previous person's
        answer = self.http.post("/oauth/session/start", data={"invitation": code})
        assert answer.status_code == 200, answer.text
        self.tokens.append(answer.json()["access_token"])
        return {"Authorization": f"Bearer {self.tokens[-1]}"}

    def update(self, text: str, headers: dict[str, str] | None = None, **parameters: Any) -> httpx.Response:
        given = (headers or self.headers()) | {"Content-Type": "application/sparql-update"}
        return self.http.post("/update", content=text.encode(), headers=given, params=parameters)

    def subscriber(self) -> Subscriber:
        """Open a subscriber connection to the WSS port."""
        return Subscriber(self.running.wss, ssl=self.authority.context())
