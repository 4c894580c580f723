"""The settings of outputs and inputs."""

from dataclasses import dataclass, field
from typing import Annotated

from triplewire.broker.values.reading_values import ValueRule
from triplewire.broker.values.scales import format_scale_setting, parse_scale
from triplewire.broker.values.states import format_states_setting, parse_states

from .connector_kinds import INPUT_KINDS, OUTPUT_KINDS, POST, ConnectorKind, find_kind
from .file_names import FileName, SecretFileName
from .schema import NumberRange, PositiveInt, Shorthand

SASL_MECHANISMS = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER")
MQTT_VERSIONS = ("auto", "5", "3.1.1")
INPUT_FORMATS = ("json", "senml")
SHORT_FORM_FIELDS = ("sensor", "time", "values", "property_", "value", "base", "history", "trim_ids")
INPUTS_URL_PATH = "/inputs"  # an input receives posts below it
# The messages in flight and the remembered ones together must stay below MQTT's 65,535 packet identifiers.
MAX_UNACKNOWLEDGED_MESSAGES = 30_000


@dataclass(frozen=True, slots=True, kw_only=True)
class ConnectorsConfig:
    """The settings that concern all inputs and outputs."""

    enabled: bool = True
    catch_up_s: float = 60.0


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerLogin:
    """Credentials for another server: a secret file, the files for TLS, and the settings for Kafka's SASL."""

    secret: SecretFileName = ""
    ca: FileName = ""
    certificate: FileName = ""
    certificate_key: SecretFileName = ""
    sasl: str = "PLAIN"
    token_url: str = ""
    token_scope: str = ""
    sasl_extensions: dict[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True, kw_only=True)
class ConnectorConfig(ServerLogin):
    """The settings shared by connectors that send to or read from webhooks, MQTT or Kafka (outputs and inputs).

    Without a `url`, the connector does not run, unless it is an input that receives posts.
    """

    url: str = ""
    jsap: FileName = ""
    id: str = ""
    bindings: dict[str, str] = field(default_factory=dict)
    mqtt_version: str = "auto"
    directory: str = ""
    state_name: str = ""
    timeout_s: float = 30.0


@dataclass(frozen=True, slots=True, kw_only=True)
class OutputConfig(ConnectorConfig):
    """Settings of an output, which sends the changes in a query's results to a webhook, MQTT or Kafka `url`.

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
    escape: str = ""
    zone: str = ""
    headers: dict[str, str] = field(default_factory=dict)
    not_found_s: float = 300.0
    repeat_s: float = 0.0
    retain: bool = False
    client_id: str = ""
    rejections: int = 3
    message_bytes: int = 512 * 1024
    waiting_bytes: int = 64 * 1024 * 1024

    @property
    def kind(self) -> ConnectorKind | None:
        """The kind that the settings select, or None if the output does not run."""
        return find_kind(self.url, OUTPUT_KINDS)


def _expand_path(path: object) -> object:
    """Put a single path into a list, so that it is not split at its commas."""
    return [path] if isinstance(path, str) else path


@dataclass(frozen=True, slots=True, kw_only=True)
class QuantityConfig:
    """An entry of an input's `values`. The first `path` that has a value counts. The default is the entry's name."""

    path: Annotated[tuple[str, ...], Shorthand(_expand_path)] = ()
    unit: str = ""
    range: NumberRange = ()
    factor: Annotated[str, Shorthand(format_scale_setting)] = ""
    offset: Annotated[str, Shorthand(format_scale_setting)] = ""
    on: Annotated[tuple[str, ...], Shorthand(format_states_setting)] = ()
    off: Annotated[tuple[str, ...], Shorthand(format_states_setting)] = ()

    def build_rule(self) -> ValueRule:
        """Return the rule that reads the quantity's values. Raise `ValueError` if the settings are invalid."""
        if (self.on or self.off) and (self.unit or self.range or self.factor or self.offset):
            raise ValueError("`on` and `off` give booleans, which have no unit, range, factor or offset")
        scale = parse_scale(self.factor, self.offset)
        return ValueRule(self.unit, self.range, scale, parse_states(self.on, self.off))


def _expand_values(values: object) -> object:
    """Turn a list of names, or a table of paths, into a table of `QuantityConfig` tables."""
    if isinstance(values, str):
        values = [name.strip() for name in values.split(",") if name.strip()]
    if isinstance(values, list) and all(isinstance(name, str) for name in values):
        return {name: {} for name in values}
    if isinstance(values, dict):
        return {name: entry if isinstance(entry, dict) else {"path": entry} for name, entry in values.items()}
    return values


@dataclass(frozen=True, slots=True, kw_only=True)
class InputConfig(ConnectorConfig):
    """Settings of an input, which runs a SPARQL update for each message.

    The messages are those of the MQTT or Kafka topic at `url`, the documents of the HTTP feed at `url`, or with
    `receive` the posts to the broker.

    The update is either the text `update`, or is defined in the application profile `jsap`. `bindings` maps its
    variables to paths in a message. `types` declares the variables of `update`, as a profile's forced bindings do.

    The *short form* has no update, but the paths of a `sensor`, a `time` and `values` (`short_form.py`).
    """

    sensor: str = ""
    time: str = ""
    values: Annotated[dict[str, QuantityConfig], Shorthand(_expand_values)] = field(default_factory=dict)
    property_: str = ""
    value: str = ""
    base: str = ""
    history: str = ""
    trim_ids: bool = False
    update: str = ""
    types: dict[str, str] = field(default_factory=dict)
    format: str = "json"
    each: str = ""
    elements: int = 1000
    times: tuple[str, ...] = ()
    zone: str = ""
    retained: bool = True
    ignore: tuple[str, ...] = ()
    batch: int = 1
    in_flight: int = 20_000
    max_lag_s: float = 10.0
    max_silence_s: float = 0.0
    set_aside_bytes: int = 64 * 1024 * 1024
    client_id: str = ""
    newest_by: str = ""
    old_readings: bool = False
    filters: bool = False
    must_change: bool = False
    receive: bool = False
    accept_refused: bool = False
    every_s: float = 60.0
    headers: dict[str, str] = field(default_factory=dict)
    secret_header: str = ""
    document_bytes: int = 16 * 1024 * 1024
    repeated_bytes: PositiveInt = 2 * 1024 * 1024
    id_chars: PositiveInt = 1000
    follow_pages: bool = True
    before: str = ""

    @property
    def is_short_form(self) -> bool:
        """Whether the input has `sensor` and `values` in place of an update."""
        return bool(self.sensor)

    @property
    def has_elements(self) -> bool:
        """Whether the update runs for each element of a message."""
        return bool(self.each) or self.format == "senml"

    @property
    def kind(self) -> ConnectorKind | None:
        """The kind that the settings select, or None if the input does not run."""
        return POST if self.receive else find_kind(self.url, INPUT_KINDS)
