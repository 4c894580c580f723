"""OpenID Connect provider that runs `authlib_provider` as a subprocess."""

from __future__ import annotations

import json
import subprocess
import sys
from base64 import b64encode
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlencode
from urllib.request import Request, urlopen

CLIENT, SECRET = "app", "the-app's-secret"
DISCOVERY, JWKS, TOKEN = "/.well-known/openid-configuration", "/jwks", "/token"
OPEN_PERMISSIONS_FILE = Path(__file__).with_name("open_permissions.toml")
OPEN_PERMISSIONS = f"security.permissions={OPEN_PERMISSIONS_FILE}"
PROGRAM = Path(__file__).with_name("authlib_provider.py")


@dataclass
class RunningProvider:
    """Running identity provider process; `issuer` is its URL."""

    process: subprocess.Popen[str]
    issuer: str

    @classmethod
    def start(cls, port: int = 0) -> RunningProvider:
        process = subprocess.Popen(
            [sys.executable, "-W", "ignore", str(PROGRAM), str(port)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        assert process.stdout is not None
        issuer = process.stdout.readline().strip()
        if not issuer:
            process.wait()
            raise RuntimeError(f"the provider ended with {process.returncode}")
        return cls(process, issuer)

    def token(self, scope: str = "") -> str:
        """Request a token for the provider's only client over HTTP."""
        credentials = b64encode(f"{CLIENT}:{SECRET}".encode()).decode()
        form = {"grant_type": "client_credentials"} | ({"scope": scope} if scope else {})
        request = Request(
            self.issuer + TOKEN,
            data=urlencode(form).encode(),
            headers={"Authorization": f"Basic {credentials}"},
        )
        with urlopen(request, timeout=30) as response:
            return json.load(response)["access_token"]

    def control(self, **overrides) -> None:
        """Change the provider's behavior; a value of None resets an option.

        The options are `rotate=True`, `issuer` and `jwks_uri` (in the discovery document), `padding` (bytes in the
        JWKS), `compress`, `redirect` (a URL), `status`, `delay` (seconds), and the `claims` and `audience` of future
        tokens.
        """
        with urlopen(f"{self.issuer}/control", data=json.dumps(overrides).encode(), timeout=30) as response:
            response.read()

    def asked(self, path: str) -> int:
        """Return the number of requests for a path."""
        with urlopen(f"{self.issuer}/control", timeout=30) as response:
            return json.load(response).get(path, 0)

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()
        for pipe in (self.process.stdin, self.process.stdout):
            if pipe is not None:
                pipe.close()
