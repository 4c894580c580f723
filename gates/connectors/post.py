"""A message that a client posts to an input, its outcome, and the secrets of such inputs."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from triplewire.broker.config import Config
from triplewire.broker.config.connectors import InputConfig
from triplewire.broker.errors import ConfigError, Unauthorized
from triplewire.broker.outbound.server_login import read_password
from triplewire.broker.rights import ALL_RIGHTS, Rights, hash_token
from triplewire.gates.bearer import parse_bearer_token

# Idempotency keys that a broker generates have a separate owner, so that they do not evict the keys of a sender.
# No client can register a name with a no-break space.
OWNER_OF_GENERATED_KEYS = "posts\N{NO-BREAK SPACE}"
_MIN_SECRET_CHARACTERS = 16


class Post(NamedTuple):
    """A posted message with the rights of its sender. `sender` is the owner of the `idempotency_key`."""

    input_name: str
    body: bytes
    rights: Rights = ALL_RIGHTS
    sender: str = ""
    idempotency_key: str = ""


class PostOutcome(NamedTuple):
    """The response to a post.

    Attributes:
        applied: The number of elements for which the update has run, even if it has matched nothing.
        skipped: The number of elements that lack a value.
        replayed: Whether an earlier post with the same key had been applied.
        elements: The number of elements with each outcome, unless those are unknown or the sender may not learn them.
        reason: The reason why the message or some of its elements are set aside, or an empty string.
    """

    applied: int
    skipped: int
    replayed: bool = False
    elements: Mapping[str, int] | None = None
    reason: str = ""


def read_secret_hash(path: str, config: InputConfig) -> bytes:
    """Return the hash of the bearer token in the file `config.secret`. Raise `ConfigError` if the token is invalid."""
    secret = read_password(path, config) or ""
    try:
        is_valid = len(secret) >= _MIN_SECRET_CHARACTERS and parse_bearer_token(f"Bearer {secret}") == secret
    except Unauthorized:
        is_valid = False
    if not is_valid:
        raise ConfigError(
            f"{path}.secret = {config.secret!r}: expected a token of {_MIN_SECRET_CHARACTERS} or more letters, digits "
            "and -._~+/; generate one with `openssl rand -hex 32`"
        )
    return hash_token(secret)


def read_secret_hashes(config: Config) -> dict[str, bytes]:
    """Return the hashes of the secrets of the inputs that receive posts, by name. Raise like `read_secret_hash`."""
    return {
        name: read_secret_hash(f"inputs.{name}", input_)
        for name, input_ in config.inputs.items()
        if input_.receive and input_.secret
    }
