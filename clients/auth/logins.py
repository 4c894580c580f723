"""The stored logins of one identity, and the addresses to which each may be sent.

A *login* is stored under the token URL of the broker at which the identity has registered, its *home*. Its secret and
its tokens go to another server only if one of these has vouched for that server's address:

- The user, who has listed the address together with one that the login is already used at.
- The home, by the signature that `broker/wire/address_proof.py` describes. The address is then stored with the login.

What a server says about itself, such as the issuer in its metadata, counts for nothing.
"""

from __future__ import annotations

import json
import secrets
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from triplewire.broker.errors import ClientError
from triplewire.broker.wire.address_proof import ADDRESS_KEY_HEADER, ADDRESS_URL_PATH, AddressRole, is_valid_signature
from triplewire.clients.protocol.failures import classify_failure
from triplewire.clients.protocol.flows import HttpFlow, HttpReply, HttpRequestAction
from triplewire.clients.settings import ClientSettings

from .credentials import CredentialsFile, StoredCredentials
from .failover import make_impatient
from .oauth import ClientSecret, request_with_retries

TOKEN_URL_PATH = "/oauth/token"  # noqa: S105 - not a secret
_MAX_SIGNATURES = 100  # one for each broker that has brought its clients into the cluster


@dataclass(frozen=True, slots=True)
class Login:
    """Credentials, and the token URL or issuer under which they are stored."""

    home: str
    credentials: StoredCredentials

    @property
    def secret(self) -> ClientSecret:
        """The client's ID and secret."""
        return ClientSecret(self.credentials.client_id, self.credentials.secret)

    def get_role(self, token_url: str) -> AddressRole | None:
        """Return the role of a server, or None if no stored address is that server's."""
        return AddressRole.BROKER if token_url == self.home else self.credentials.addresses.get(token_url)


class Logins:
    """The logins with which `identity` may use the servers at `token_urls`, which the user has listed together.

    Without a `file`, the logins are only in memory. Methods can raise the errors of `CredentialsFile`.
    """

    def __init__(
        self, identity: str, token_urls: Sequence[str], file: CredentialsFile | None, settings: ClientSettings
    ) -> None:
        self._identity = identity
        self._token_urls = token_urls
        self._file = file
        self._settings = settings
        self._credentials_by_home: dict[str, StoredCredentials] = {}  # also those that the file has lost meanwhile
        self._last_used = ("", "")  # the home and the token URL of the last token

    def load(self) -> list[Login]:
        """Return the logins that are known at one of the token URLs, in the order in which to try them."""
        if self._file is not None:
            for token_url in self._token_urls:
                self._file.read(token_url, self._identity)  # reports an incomplete entry
            self._credentials_by_home |= self._file.read_all(self._identity)
        return self.list_loaded()

    def list_loaded(self) -> list[Login]:
        """Return what `load` does, without reading the file again."""
        logins = [login for login in self._list_all() if any(map(login.get_role, self._token_urls))]
        homes = [self._last_used[0], *self._token_urls]
        return sorted(logins, key=lambda login: homes.index(login.home) if login.home in homes else len(homes))

    def find(self) -> HttpFlow[list[Login]]:
        """Return the logins as `load` does. If none is known, look for one whose home vouches for a token URL.

        Raises:
            ClientError: Each server is unreachable or busy, so it is unknown whether the identity has to register.
        """
        errors = []
        for token_url in self._token_urls:
            if self.load():
                break
            error = yield from self.request_proof(token_url)
            if error is not None:
                errors.append(error)
        if errors and len(errors) == len(self._token_urls):
            raise errors[0]
        return self.load()

    def list_other_homes(self) -> list[str]:
        """Return the homes of the loaded logins that are known at none of the token URLs."""
        return [login.home for login in self._list_all() if not any(map(login.get_role, self._token_urls))]

    def list_targets(self, logins: Iterable[Login]) -> list[tuple[str, str]]:
        """Return each login's home with each token URL that may get its secret, in the order in which to try them."""
        targets = [(login.home, url) for login in logins for url in self._list_token_urls(login)]
        return sorted(targets, key=lambda target: (target != self._last_used, target[1] not in self._token_urls))

    def save(self, login: Login) -> None:
        """Store a login in memory and in the file."""
        self._credentials_by_home[login.home] = login.credentials
        if self._file is not None:
            self._file.save(login.home, login.credentials)

    def prefer(self, home: str, token_url: str) -> None:
        """Try the login of `home` at `token_url` first from now on."""
        self._last_used = (home, token_url)

    def remove(self, login: Login) -> bool:
        """Delete a login. Return whether the file had it."""
        self._credentials_by_home.pop(login.home, None)
        return self._file is not None and self._file.remove(login.home, self._identity)

    def store_listed_addresses(self) -> None:
        """Store all the token URLs with the first login, so that each can later be used alone."""
        for login in self.load()[:1]:
            addresses = {url: AddressRole.BROKER for url in self._token_urls if login.get_role(url) is None}
            self._add_addresses(login, addresses)

    def request_proof(self, token_url: str) -> HttpFlow[ClientError | None]:
        """Ask a server to prove that the home of a login vouches for it, and store its address with each such login.

        No secret and no token is sent. Return the error if the server is unreachable or busy.
        """
        logins = [login for login in self._list_all() if login.home != token_url]
        if not logins or not token_url.endswith(TOKEN_URL_PATH):
            return None
        url, nonce = token_url.removesuffix(TOKEN_URL_PATH), secrets.token_urlsafe(16)
        call = HttpRequestAction("GET", url + ADDRESS_URL_PATH, (("url", url), ("nonce", nonce)))
        settings = make_impatient(self._settings) if token_url != self._token_urls[-1] else self._settings
        try:
            reply = yield from request_with_retries(call, settings, f"no token for {self._identity!r} from {url}")
        except ClientError as error:  # other servers and older brokers refuse the request
            kind = classify_failure(error)
            return error if kind.is_deferral or kind.is_unreachable else None
        signatures = _parse_signatures(reply)
        for login in logins if signatures else ():
            key = login.credentials.address_key or (yield from self._fetch_address_key(login.home))
            for role, signature in signatures:
                if key is not None and is_valid_signature(key, signature, url, role, nonce):
                    credentials = replace(login.credentials, address_key=key)
                    self._add_addresses(Login(login.home, credentials), {token_url: role})
        return None

    def _list_token_urls(self, login: Login) -> list[str]:
        listed_urls = self._token_urls
        if AddressRole.FOLLOWER in map(login.get_role, listed_urls):
            listed_urls = [url for url in listed_urls if login.get_role(url)]  # the others are followers too
        urls = dict.fromkeys([*listed_urls, login.home, *login.credentials.addresses])
        return [url for url in urls if login.get_role(url) is not AddressRole.FOLLOWER]

    def _fetch_address_key(self, home: str) -> HttpFlow[str | None]:
        """Ask for the key of a login that was stored without one. Return None if its home gives none."""
        # The user has accepted any certificate only for the listed addresses.
        if not home.endswith(TOKEN_URL_PATH) or (home.startswith("https:") and not self._settings.verify):
            return None
        call = HttpRequestAction("GET", home.removesuffix(TOKEN_URL_PATH) + ADDRESS_URL_PATH)
        try:
            reply = yield from request_with_retries(call, make_impatient(self._settings), "no address key")
        except ClientError:
            return None
        return reply.headers.get(ADDRESS_KEY_HEADER)

    def _add_addresses(self, login: Login, addresses: dict[str, AddressRole]) -> None:
        if any(login.get_role(url) is not role for url, role in addresses.items()):
            addresses = {**login.credentials.addresses, **addresses}
            self.save(Login(login.home, replace(login.credentials, addresses=addresses)))

    def _list_all(self) -> list[Login]:
        return [Login(home, credentials) for home, credentials in self._credentials_by_home.items()]


def _parse_signatures(reply: HttpReply) -> list[tuple[AddressRole, str]]:
    try:
        document = json.loads(reply.body)
        return [(role, str(text)) for role in AddressRole for text in document.get(role, [])[:_MAX_SIGNATURES]]
    except (ValueError, TypeError, AttributeError, KeyError, RecursionError):
        return []
