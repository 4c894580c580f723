"""Policy for which identities may register as clients: listed identities, those matching a pattern, all, or none.

As in SEPA, a client's ID is its identity, so the permissions file can name a client before it registers.
"""

from __future__ import annotations

import hmac
import re

from triplewire.broker.config import SecurityConfig
from triplewire.broker.errors import ConfigError, RequestError, Unauthorized
from triplewire.broker.rights import Scope, list_token_scopes

from .permissions import Permissions

# SEPA's test client. Its secret equals its name, and is public.
SEPA_TEST_CLIENT_ID = "SEPATest"
_TEST_TOKEN_LIFETIME_S = 5.0
MAX_IDENTITY_CHARS = 256
# JSON's escapes triple this. A token has the name twice, and a session must fit into a cookie of 4096 bytes.
_MAX_IDENTITY_BYTES = 512
NAME_RULE = f"1 to {MAX_IDENTITY_CHARS} printable characters, and at most {_MAX_IDENTITY_BYTES} bytes in UTF-8"
_OWNER_HINT = ": without a permissions file, use `triplewire register --data DIR` on the broker's machine"


def is_valid_name(name: str) -> bool:
    """Return whether a new client or invited person may have this name (`NAME_RULE`)."""
    return 0 < len(name) <= MAX_IDENTITY_CHARS and name.isprintable() and len(name.encode()) <= _MAX_IDENTITY_BYTES


class RegistrationPolicy:
    """Rules for registering clients, and for the scopes and lifetime of their tokens.

    The policy has no state apart from the permissions, which may be reloaded while it is in use.
    """

    def __init__(self, config: SecurityConfig, permissions: Permissions) -> None:
        """Read the settings `registration`, `identity_pattern`, `reregistration`, `test_identity` and `token_s`.

        Raises:
            ConfigError: `identity_pattern` is not a regular expression.
        """
        self._registration_mode = config.registration
        self._allows_test_identity = config.test_identity
        self._token_lifetime_s = config.token_s
        self._permissions = permissions
        self.allows_reregistration = config.reregistration
        try:
            self._allowed_identity_pattern = re.compile(config.identity_pattern)
        except re.error as error:
            raise ConfigError(
                f"security.identity_pattern {config.identity_pattern!r} is not a regular expression: {error}"
            ) from error

    def check_identity_may_register(self, identity: str, *, local: bool, by_owner: bool = False) -> None:
        """Raise an error unless the settings allow a client named `identity` to register.

        Whether the name is already registered is not checked.

        The first caller to register an identity gets it, so an administrator may register only from this
        machine (`local`). The user who runs the broker (`by_owner`) may register any name, unless registration is
        closed.

        Raises:
            RequestError: The name is invalid (`invalid_client_metadata`, RFC 7591, 3.2.2).
            Unauthorized: The identity may not register (`not_authorized_identity`).
        """
        if not is_valid_name(identity):
            raise RequestError(f"client_identity must be {NAME_RULE}", code="invalid_client_metadata")
        allowed = self._mode_allows_identity(identity) and (local or Scope.ADMIN not in self.allowed_scopes(identity))
        if allowed or self.is_test_client(identity) or (by_owner and self._registration_mode != "closed"):
            return
        hint = _OWNER_HINT if self._registration_mode == "listed" and not self._permissions.has_file else ""
        raise Unauthorized(f"this identity is not allowed to register{hint}", code="not_authorized_identity")

    def is_reserved(self, identity: str) -> bool:
        """Return whether the settings keep a name for a client, which may not have registered yet."""
        return identity == SEPA_TEST_CLIENT_ID or self._permissions.is_listed_for_registration(identity)

    def _mode_allows_identity(self, identity: str) -> bool:
        match self._registration_mode:
            case "open":
                return True
            case "pattern":
                return self._allowed_identity_pattern.fullmatch(identity) is not None
            case "listed":
                return self._permissions.is_listed_for_registration(identity)
            case _:
                return False

    def is_test_client(self, client_id: str) -> bool:
        """Return whether `client_id` is SEPA's public test client, and that client is enabled."""
        return self._allows_test_identity and client_id == SEPA_TEST_CLIENT_ID

    def is_test_client_secret(self, secret: str) -> bool:
        """Return whether `secret` is the secret of SEPA's test client."""
        return hmac.compare_digest(secret.encode("utf-8", "surrogatepass"), SEPA_TEST_CLIENT_ID.encode())

    def token_lifetime_s(self, client_id: str) -> float:
        """Return the lifetime of the client's tokens in seconds."""
        return (
            min(_TEST_TOKEN_LIFETIME_S, self._token_lifetime_s)
            if self.is_test_client(client_id)
            else self._token_lifetime_s
        )

    def allowed_scopes(self, client_id: str) -> frozenset[Scope]:
        """Return the scopes that the client's tokens may have. The test client never gets the admin scope."""
        scopes = list_token_scopes(*self._permissions.get_client_scopes_and_rights(client_id))
        return scopes - {Scope.ADMIN} if self.is_test_client(client_id) else scopes
