"""Validate the settings of outputs and inputs."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import astuple

from triplewire.broker.errors import ConfigError
from triplewire.broker.values.redaction import MASK, redact_url

from .connector_kinds import FEED, INPUT_KINDS, MQTT, OUTPUT_KINDS, POST, WEBHOOK, ConnectorKind
from .connectors import (
    INPUT_FORMATS,
    INPUTS_URL_PATH,
    MAX_UNACKNOWLEDGED_MESSAGES,
    MQTT_VERSIONS,
    SASL_MECHANISMS,
    SHORT_FORM_FIELDS,
    ConnectorConfig,
    InputConfig,
    OutputConfig,
    ServerLogin,
)
from .inapplicable_settings import refuse_inapplicable_settings
from .sections import Config
from .short_form import check_short_form
from .stream_checks import check_subscription_query_settings
from .topic_address import TopicAddress

_CONNECTOR_NAME_PATTERN = re.compile(r"[A-Za-z0-9_-][A-Za-z0-9_.-]{0,99}")  # It is used as a file name.
_CLIENT_ID_PATTERN = re.compile(r"[!-~]{1,200}")
_HTTP_URL_PATTERN = re.compile(r"https?://[^/\s]+(/\S*)?")
_MQTT_TOPIC_KEY_PLACEHOLDER = "{key}"
_HTTP_HEADER_NAME_PATTERN = re.compile(r"[A-Za-z0-9!#$%&'*+.^_`|~-]+")  # RFC 9110, 5.1
_HTTP_HEADER_VALUE_PATTERN = re.compile(r"[!-~]([ -~]*[!-~])?")
_RESERVED_HTTP_HEADER_PATTERN = re.compile(r"(?i)content-(type|length)|transfer-encoding|(ce|webhook)-.*")
_RESERVED_FEED_HEADER_PATTERN = re.compile(r"(?i)content-length|(accept|transfer)-encoding|if-.*|range")
_SASL_EXTENSION_NAME_PATTERN = re.compile(r"(?!auth$)[A-Za-z]+")  # RFC 7628, 3.1
_SASL_EXTENSION_VALUE_PATTERN = re.compile(r"[ -~]+")
_MQTT_TOPIC_FILTER_PATTERN = re.compile(r"(([^/+#]*|\+)/)*([^/+#]*|\+|#)")  # MQTT 5, 4.7.1


def check_connectors(config: Config) -> None:
    """Raise `ConfigError` if the settings of an output or an input are invalid."""
    if not config.connectors.catch_up_s >= 0:
        raise ConfigError("connectors.catch_up_s must not be negative")
    for name, output in config.outputs.items():
        _check_name("outputs", name)
        if output.url:
            _check_output(f"outputs.{name}", output)
        elif output != OutputConfig():
            raise ConfigError(f"outputs.{name} needs url: where its messages go")
    for name, input_ in config.inputs.items():
        _check_name("inputs", name)
        if input_.url or input_.receive:
            _check_input(f"inputs.{name}", input_, config)
        elif input_ != InputConfig():
            raise ConfigError(f"inputs.{name} needs url, where its messages come from, or receive = true")
        if input_.receive and INPUTS_URL_PATH in astuple(config.paths):
            raise ConfigError(
                f"inputs.{name}.receive needs the path {INPUTS_URL_PATH}, which [paths] gives another use"
            )
        if input_.kind and config.follow.url and config.follow.updates == "refuse":
            raise ConfigError(f'inputs.{name} and follow.updates = "refuse" exclude each other')
    _check_state_names("outputs", config.outputs)
    _check_state_names("inputs", config.inputs)
    _check_client_ids(config)


def _check_state_names(section: str, connectors: Mapping[str, InputConfig | OutputConfig]) -> None:
    owners: dict[str, str] = {}
    for name, connector in connectors.items():
        if connector.state_name and not _CONNECTOR_NAME_PATTERN.fullmatch(connector.state_name):
            raise ConfigError(f"{section}.{name}.state_name may contain only letters, digits, '_', '-' and '.'")
        if connector.kind and (owner := owners.setdefault(connector.state_name or name, name)) != name:
            raise ConfigError(f"{section}.{name} and {section}.{owner} would share their state; change state_name")


def _check_client_ids(config: Config) -> None:
    connectors: dict[str, InputConfig | OutputConfig] = {f"inputs.{name}": each for name, each in config.inputs.items()}
    connectors |= {f"outputs.{name}": each for name, each in config.outputs.items()}
    owners: dict[object, str] = {}
    for path, connector in connectors.items():
        if not connector.client_id:
            continue
        if not _CLIENT_ID_PATTERN.fullmatch(connector.client_id):
            raise ConfigError(f"{path}.client_id must be up to 200 printable ASCII characters without spaces")
        server = TopicAddress.parse(connector.url).hosts
        if (owner := owners.setdefault((server, connector.client_id), path)) != path:
            raise ConfigError(f"{path}.client_id is also that of {owner}; each connector needs its own")


def _check_name(section: str, name: str) -> None:
    if not _CONNECTOR_NAME_PATTERN.fullmatch(name):
        raise ConfigError(f"{section}.{name}: the name may contain only letters, digits, '_', '-' and '.'")


def _check_output(path: str, output: OutputConfig) -> None:
    if not output.query and not output.jsap:
        raise ConfigError(f"{path} needs query or jsap: the query whose changes it sends")
    check_subscription_query_settings(path, output)
    if output.message_bytes < 1 or output.waiting_bytes < 1 or not output.timeout_s:
        raise ConfigError(f"{path}: message_bytes, waiting_bytes and timeout_s must be more than 0")
    if output.rejections < 0:
        raise ConfigError(f"{path}.rejections must not be negative")
    refuse_inapplicable_settings(path, output)
    _check_connection(path, output)
    if output.kind is WEBHOOK:
        _check_webhook(path, output)
        return
    address = _parse_topic_url(path, output.url, OUTPUT_KINDS)
    if _MQTT_TOPIC_KEY_PLACEHOLDER in address.topic and not (output.kind is MQTT and output.key):
        raise ConfigError(f"{path}.url has {_MQTT_TOPIC_KEY_PLACEHOLDER}, which needs an MQTT topic and {path}.key")
    if output.kind is MQTT and re.search(r"[+#]", address.topic):
        raise ConfigError(f"{path}.url: cannot publish to a topic with the wildcards + or #")
    check_server_login_settings(path, address, output)


def _check_webhook(path: str, output: OutputConfig) -> None:
    if not _HTTP_URL_PATTERN.fullmatch(output.url):
        raise ConfigError(f"{path}.url is not a valid webhook URL")
    if output.content_type != OutputConfig().content_type and not (output.body or output.body_removed):
        raise ConfigError(f"{path}.content_type needs body or body_removed")
    if output.escape not in {"", "slack"}:
        raise ConfigError(f'{path}.escape must be "slack" or empty, not {output.escape!r:.80}')
    if output.escape and not (output.body or output.body_removed):
        raise ConfigError(f"{path}.escape needs body or body_removed")
    if output.repeat_s and not output.body:
        raise ConfigError(f"{path}.repeat_s needs body, because a repeated notification would add its rows twice")
    if not _HTTP_HEADER_VALUE_PATTERN.fullmatch(output.content_type):
        raise ConfigError(f"{path}.content_type must be printable ASCII")
    _check_headers(path, output.headers, _RESERVED_HTTP_HEADER_PATTERN)


def _check_headers(path: str, headers: Mapping[str, str], reserved_names: re.Pattern[str]) -> None:
    for name, value in headers.items():
        if not _HTTP_HEADER_NAME_PATTERN.fullmatch(name) or reserved_names.fullmatch(name):
            shown = re.sub(r"(?s):.+", f": {MASK}", name)  # a whole header line may have a token
            raise ConfigError(f"{path}.headers: {shown!r} is not a header that can be set")
        if not _HTTP_HEADER_VALUE_PATTERN.fullmatch(value):
            # The value is often a secret, so the error omits it.
            raise ConfigError(f"{path}.headers.{name} must be printable ASCII, without spaces around it")


def _check_connection(path: str, config: ConnectorConfig) -> None:
    if config.mqtt_version not in MQTT_VERSIONS:
        raise ConfigError(f"{path}.mqtt_version must be one of {', '.join(MQTT_VERSIONS)}")
    _check_client_certificate(path, config, is_tls=config.url.startswith(("https:", "mqtts:", "kafka+ssl:")))


def _check_client_certificate(path: str, config: ServerLogin, *, is_tls: bool) -> None:
    if config.certificate_key and not config.certificate:
        raise ConfigError(f"{path}.certificate_key needs certificate")
    if config.certificate and not is_tls:
        raise ConfigError(f"{path}.certificate needs a URL with TLS: https, mqtts or kafka+ssl")


def _check_input_update(path: str, input_: InputConfig) -> None:
    if input_.update and (input_.jsap or input_.id):
        raise ConfigError(f"{path} takes either update, or jsap and id")
    if not input_.update.strip() and not (input_.jsap and input_.id):
        raise ConfigError(f"{path} needs sensor and values, or the update for each message: update, or jsap and id")
    if input_.types and input_.jsap:
        raise ConfigError(f"{path}.types applies only to update; a JSAP file has the types in its forced bindings")
    if input_.newest_by and input_.before:
        raise ConfigError(f"{path}.newest_by does not apply with before, since each document replaces the previous one")


def _check_input(path: str, input_: InputConfig, config: Config) -> None:
    if any(getattr(input_, name) for name in SHORT_FORM_FIELDS):
        check_short_form(path, input_, config)
    else:
        _check_input_update(path, input_)
    if input_.format not in INPUT_FORMATS:
        raise ConfigError(f"{path}.format must be one of {', '.join(INPUT_FORMATS)}")
    if input_.accept_refused and not input_.receive:
        raise ConfigError(f"{path}.accept_refused applies only to posts, with receive = true")
    _check_input_limits(path, input_)
    refuse_inapplicable_settings(path, input_)
    _check_connection(path, input_)
    if input_.kind is FEED:
        _check_feed(path, input_)
    elif input_.kind is not POST:
        _check_topic_input(path, input_)


def _check_feed(path: str, input_: InputConfig) -> None:
    if not _HTTP_URL_PATTERN.fullmatch(input_.url):
        raise ConfigError(f"{path}.url is not a valid URL")
    _check_headers(path, input_.headers, _RESERVED_FEED_HEADER_PATTERN)
    if name := input_.secret_header:
        if not _HTTP_HEADER_NAME_PATTERN.fullmatch(name) or _RESERVED_FEED_HEADER_PATTERN.fullmatch(name):
            raise ConfigError(f"{path}.secret_header must be only the name of a header, such as X-API-Key")
        if not input_.secret:
            raise ConfigError(f"{path}.secret_header needs secret: the file with the header's value")


def _check_topic_input(path: str, input_: InputConfig) -> None:
    address = _parse_topic_url(path, input_.url, INPUT_KINDS)
    if input_.kind is MQTT and not _MQTT_TOPIC_FILTER_PATTERN.fullmatch(address.topic):
        raise ConfigError(f"{path}.url: + must be a whole level of the topic, and # the whole last level")
    for pattern in input_.ignore:
        if "+" in pattern or "#" in pattern:
            raise ConfigError(f'{path}.ignore: write * for any part of a topic, as in "*/set", not {pattern!r:.80}')
    check_server_login_settings(path, address, input_)


def _check_input_limits(path: str, input_: InputConfig) -> None:
    for name in ("timeout_s", "max_lag_s", "every_s", "document_bytes"):
        if not getattr(input_, name) > 0:
            raise ConfigError(f"{path}.{name} must be more than 0")
    for name in ("max_silence_s", "set_aside_bytes"):
        if not getattr(input_, name) >= 0:
            raise ConfigError(f"{path}.{name} must not be negative")
    if not 1 <= input_.in_flight <= MAX_UNACKNOWLEDGED_MESSAGES:
        raise ConfigError(f"{path}.in_flight must be 1 to {MAX_UNACKNOWLEDGED_MESSAGES}")
    if input_.elements < 1 or input_.batch < 1:
        raise ConfigError(f"{path}: elements and batch must be at least 1")


def _parse_topic_url(path: str, url: str, kinds: tuple[ConnectorKind, ...]) -> TopicAddress:
    schemes = [scheme for kind in kinds for scheme in kind.schemes]
    if url.partition("://")[0] not in schemes:
        raise ConfigError(f"{path}.url must begin with one of {', '.join(f'{scheme}://' for scheme in schemes)}")
    try:
        return TopicAddress.parse(url)
    except ConfigError as error:
        raise ConfigError(f"{path}.url {error}") from error


def check_server_login_settings(path: str, address: TopicAddress, config: ServerLogin) -> None:
    """Raise `ConfigError` if the SASL mechanism is unknown, or the settings for the login do not fit together."""
    if config.sasl not in SASL_MECHANISMS:
        raise ConfigError(f"{path}.sasl must be one of {', '.join(SASL_MECHANISMS)}, not {config.sasl!r:.80}")
    _check_client_certificate(path, config, is_tls=address.is_tls)
    _check_sasl_extensions(f"{path}.sasl_extensions", config)
    if config.token_url and config.sasl != "OAUTHBEARER":
        raise ConfigError(f'{path}.token_url needs sasl = "OAUTHBEARER"')
    if config.token_url and not config.token_url.startswith(("http://", "https://")):
        raise ConfigError(f"{path}.token_url must be an http or https URL, not {redact_url(config.token_url)!r:.200}")
    if config.sasl == "OAUTHBEARER" and not config.secret:
        raise ConfigError(f"{path}.secret must name the file with the token, or with the client's secret")
    has_token_file = config.sasl == "OAUTHBEARER" and not config.token_url
    if bool(address.user) != bool(config.secret) and not has_token_file:
        raise ConfigError(f"{path}: a user in the URL and the password file `secret` must be set together")


def _check_sasl_extensions(path: str, config: ServerLogin) -> None:
    if config.sasl_extensions and config.sasl != "OAUTHBEARER":
        raise ConfigError(f'{path} needs sasl = "OAUTHBEARER"')
    for name, value in config.sasl_extensions.items():
        if not _SASL_EXTENSION_NAME_PATTERN.fullmatch(name):
            raise ConfigError(f"{path}: a name must consist of ASCII letters and must not be auth, but is {name!r:.80}")
        if not _SASL_EXTENSION_VALUE_PATTERN.fullmatch(value):
            raise ConfigError(f"{path}.{name} must be printable ASCII, and not empty")
