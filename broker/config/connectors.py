"""The settings of outputs and inputs."""

from dataclasses import dataclass, field

SASL_MECHANISMS = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")
MQTT_VERSIONS = ("auto", "5", "3.1.1")
INPUT_FORMATS = ("json", "senml")
# The messages in flight and the remembered ones together must stay below MQTT's 65,535 packet identifiers.
MAX_UNACKNOWLEDGED_MESSAGES = 30_000


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerLogin:
    """Credentials for another server: a secret file, a file of certificate authorities, and Kafka's SASL mechanism."""

    secret: str = ""
    ca: str = ""
    sasl: str = "PLAIN"


@dataclass(frozen=True, slots=True, kw_only=True)
class ConnectorConfig(ServerLogin):
    """The settings that outputs and inputs share. Without a `url`, the connector does not run."""

    url: str = ""
    jsap: str = ""
    id: str = ""
    bindings: dict[str, str] = field(default_factory=dict)
    certificate: str = ""
    certificate_key: str = ""
    mqtt_version: str = "auto"
    directory: str = ""
    timeout_s: float = 30.0


@dataclass(frozen=True, slots=True, kw_only=True)
class OutputConfig(ConnectorConfig):
    """An output, which sends the changes in the results of a query to `url`.

    `key` names a variable; each of its values gets a separate message. `secret` is a file with the signing secret of
    a webhook, or with the password for MQTT and Kafka.
    """

    query: str = ""
    default_graphs: tuple[str, ...] = ()
    named_graphs: tuple[str, ...] = ()
    key: str = ""
    body: str = ""
    body_removed: str = ""
    content_type: str = "application/json"
    headers: dict[str, str] = field(default_factory=dict)
    retain: bool = False
    rejections: int = 3
    message_bytes: int = 512 * 1024
    waiting_bytes: int = 64 * 1024 * 1024


@dataclass(frozen=True, slots=True, kw_only=True)
class InputConfig(ConnectorConfig):
    """An input, which turns each message of the topic at `url` into an update of the profile `jsap`.

    `bindings` maps the update's forced bindings to paths in a message.
    """

    format: str = "json"
    each: str = ""
    elements: int = 1000
    times: tuple[str, ...] = ()
    zone: str = ""
    retained: bool = True
    batch: int = 1
    in_flight: int = 20_000
