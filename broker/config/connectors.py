"""The settings of what the broker sends to others by itself, and of what it fetches; `broker/config/__init__.py` reads them."""

from dataclasses import dataclass, field

MECHANISMS = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerLogin:
    """How the broker logs in at another server: files with a secret and with authorities, and Kafka's SASL mechanism."""

    secret: str = ""
    ca: str = ""
    sasl: str = "PLAIN"


@dataclass(frozen=True, slots=True, kw_only=True)
class OutputConfig(ServerLogin):
    """The changes in the results of a query, sent to `url`; without one there is no output.

    `key` names the variable by whose values changes are sent apart.  `secret` is a file: of a webhook with what
    signs its requests, of the others with the user's password.
    """

    url: str = ""
    query: str = ""
    jsap: str = ""
    id: str = ""
    bindings: dict[str, str] = field(default_factory=dict)
    default_graphs: tuple[str, ...] = ()
    named_graphs: tuple[str, ...] = ()
    key: str = ""
    directory: str = ""
    timeout_s: float = 30.0
    message_bytes: int = 512 * 1024
    waiting_bytes: int = 64 * 1024 * 1024


@dataclass(frozen=True, slots=True, kw_only=True)
class InputConfig(ServerLogin):
    """Messages of a topic at `url`, each of which is made an update of the profile `jsap`; without one there is no input.

    `bindings` say where in a message the values of the update's forced bindings are.
    """

    url: str = ""
    jsap: str = ""
    id: str = ""
    bindings: dict[str, str] = field(default_factory=dict)
    directory: str = ""
    timeout_s: float = 30.0
