"""Authentication of HTTP requests: clients with a token, clients with a name and secret, and anonymous callers.

Every path admits tokens. A path admits the other two only if its route says so, which keeps a new path closed to them.
Only a request without an Authorization header is anonymous, so a wrong login never falls back to public rights.

Passwords and browsers
----------------------

A browser answers a Basic challenge with a dialog, stores the password, and from then on adds it to the requests that
any site makes it send. So a browser never gets that challenge here. It may have stored a password all the same, for
example for a proxy. A browser's request with a password therefore counts only if it shows that it comes from the
broker's own origin or a listed one. Forms, images, frames and links of other sites fail that check.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Flag, auto
from typing import TYPE_CHECKING, TypeAlias

from triplewire.broker.errors import Forbidden, MalformedRequest, Unauthorized
from triplewire.broker.rights import Access
from triplewire.broker.security.anonymous import BEARER_CHALLENGE, login_required_error
from triplewire.broker.security.authority import Authority, authenticate
from triplewire.gates.basic_auth import BASIC_CHALLENGE, invalid_client_error, is_basic_auth, parse_basic_credentials
from triplewire.gates.origins import OriginPolicy, is_from_browser

from .asgi import GRANTED_AUTHORITY_SCOPE_KEY
from .request import HttpRequest

if TYPE_CHECKING:
    from triplewire.broker.security.passwords import PasswordAuthority

SECURE_URL_PATH_PREFIX = "/secure"
_JENA_USER_AGENTS = ("ApacheJena", "Java-http-client")  # Jena sends either, depending on the request

# Takes the client's address. Returns None if the request needs `HttpLogins.authenticate`.
CachedAccessLookup: TypeAlias = Callable[[str | None], Access | None]


class Caller(Flag):
    """The callers that a path admits besides those with a token."""

    NONE = 0
    WITH_PASSWORD = auto()
    ANONYMOUS = auto()


class HttpLogins:
    """The authentication of the requests to the HTTP port.

    Args:
        authority: Validates tokens, and has the rights of anonymous callers.
        passwords: Validates names and secrets. It is None if the broker can check none.
        cookie_policy: The pages that may send a password. By default, only the broker's own origin may.
    """

    def __init__(
        self,
        authority: Authority,
        passwords: PasswordAuthority | None = None,
        cookie_policy: OriginPolicy | None = None,
    ) -> None:
        self._authority = authority
        self._passwords = passwords
        self._cookie_policy = cookie_policy or OriginPolicy(frozenset(), False, frozenset())

    async def authenticate(self, request: HttpRequest, admitted: Caller = Caller.NONE) -> Access:
        """Return the permissions of a request's sender.

        Raises:
            Unauthorized: The login is wrong, or is missing or of a kind that the path does not admit.
            Forbidden: A foreign web page has caused a request with a password.
            Overloaded: The address has failed too often, or the login cannot be checked at the moment.
        """
        granted_authority = request.scope.get(GRANTED_AUTHORITY_SCOPE_KEY)
        if granted_authority is not None:  # any Authorization header belongs to the host application
            return await authenticate(granted_authority, None)
        header = request.header("authorization")
        if header is None:
            if _may_be_anonymous(request, admitted):
                access = self._authority.get_anonymous_access(request.client_address)
                if access is not None:
                    return access
        elif self._passwords is not None and is_basic_auth(header):
            return await self._authenticate_password(self._passwords, header, request, admitted)
        return await authenticate(self._authority, request.bearer_token())

    def prepare_lookup(self, request: HttpRequest, admitted: Caller) -> CachedAccessLookup:
        """Return a function that looks up the cached access for any request with the same request line and headers.

        Raises:
            RequestError: `authenticate` refuses every such request.
        """
        authority, passwords = self._authority, self._passwords
        header = request.header("authorization")
        if header is None and _may_be_anonymous(request, admitted):
            return lambda address: authority.get_anonymous_access(address) or authority.get_cached_token_access("")
        if header is not None and passwords is not None and is_basic_auth(header):
            self._check_password_is_admitted(request, admitted)
            return lambda _: passwords.get_cached_access(header)
        token = request.bearer_token() or ""
        return lambda _: authority.get_cached_token_access(token)

    def add_challenge(self, error: Exception, request: HttpRequest, admitted: Caller) -> Exception:
        """Return the error to send in place of `error`, with a challenge if the caller has no valid login."""
        if isinstance(error, Forbidden) and request.client_access.is_anonymous:
            error = login_required_error(error.description)
        header = request.header("authorization")
        if not isinstance(error, Unauthorized) or not (header is None or is_basic_auth(header)):
            return error
        challenge = self._choose_challenge(request, admitted)
        return Unauthorized(error.description, code=error.code, www_authenticate_challenge=challenge)

    def _choose_challenge(self, request: HttpRequest, admitted: Caller) -> str:
        if self._passwords is None or Caller.WITH_PASSWORD not in admitted:
            return BEARER_CHALLENGE
        if is_from_browser(request.parsed_head.headers):
            return BEARER_CHALLENGE
        # If Jena gets two challenges, it acts on only one, regardless of their order and of the number of headers.
        if (request.header("user-agent") or "").startswith(_JENA_USER_AGENTS):
            return BASIC_CHALLENGE if self._passwords.asks_java_for_password else BEARER_CHALLENGE
        return f"{BASIC_CHALLENGE}, {BEARER_CHALLENGE}"

    async def _authenticate_password(
        self, passwords: PasswordAuthority, header: str, request: HttpRequest, admitted: Caller
    ) -> Access:
        self._check_password_is_admitted(request, admitted)
        if (access := passwords.get_cached_access(header)) is not None:
            return access
        if request.client_address is None:
            raise MalformedRequest("the client's network address is unknown")  # its failures could not be limited
        access = await passwords.verify(header, parse_basic_credentials(header), request.client_address)
        if access is None:
            raise invalid_client_error()
        return access

    def _check_password_is_admitted(self, request: HttpRequest, admitted: Caller) -> None:
        if Caller.WITH_PASSWORD not in admitted:
            raise Unauthorized(
                "this path takes no name and secret: exchange them for a token, and send Authorization: Bearer",
                code="invalid_request",
                www_authenticate_challenge=BEARER_CHALLENGE,
            )
        headers = request.parsed_head.headers
        if is_from_browser(headers) and not self._cookie_policy.is_from_own_or_listed_page(headers):
            raise Forbidden(
                "a browser may send a name and secret only from a page whose exact origin is in http.allowed_origins",
                code="origin_not_allowed",
            )


def _may_be_anonymous(request: HttpRequest, admitted: Caller) -> bool:
    # A tool that logs in only after a challenge needs a URL that challenges even a public query.
    return Caller.ANONYMOUS in admitted and not request.path.startswith(f"{SECURE_URL_PATH_PREFIX}/")
