"""Translate SEPA's engine.jpar and endpoint.jpar files into settings.

Up to SEPA 0.13 the files are wrapped in `parameters`; both forms are read. Settings with a counterpart are translated.
The others get a warning, unless they have no effect in SEPA either. Security settings are refused, because a broker
that was configured to be secure must not start open.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from triplewire.broker.errors import ConfigError
from triplewire.broker.runtime.text_files import decode_text

log = logging.getLogger("triplewire.broker.jpar")

_SPARQL_ENDPOINT_HTTP_METHODS = ("GET", "POST", "URL_ENCODED_POST")
# Maps SEPA's path to our section and key. SEPA's times are in milliseconds, ours in seconds.
_CONFIG_KEYS_BY_SEPA_SETTING = {
    "scheduler.queueSize": ("scheduler", "queue_size"),
    "scheduler.timeout": ("scheduler", "timeout_s"),
    "processor.queryTimeout": ("limits", "query_s"),
    "processor.updateTimeout": ("store", "endpoint_timeout_s"),
    "processor.maxConcurrentRequests": ("scheduler", "readers"),
    "gates.paths.query": ("paths", "query"),
    "gates.paths.update": ("paths", "update"),
    "gates.paths.subscribe": ("paths", "subscribe"),
    "gates.ports.http": ("http", "port"),
    "gates.ports.ws": ("websocket", "port"),
}
# Settings that have no meaning here, or that SEPA never reads.
_IGNORED_SETTINGS = frozenset(
    {
        "processor.reliableUpdate",  # The response always follows the queuing of the notifications.
        "spu.timeout",
        "gates.paths.unsubscribe",
        "gates.paths.securePath",  # Every path is also served under /secure.
        "gates.paths.secure",
        "gates.security.type",  # Irrelevant, because security must be off.
        "acl.type",
        "acl.mode",
        "acl.path",
        "acl.queryPath",
        "acl.updatePath",
        "dsConfig.lutt",
        "dsConfig.secondDS.mode",
        "dsConfig.secondDS.path",
    }
)
# Settings that are not translated, with SEPA's usual value and our setting.
_SETTINGS_TO_WARN_IF_NOT_DEFAULT = {
    "gates.paths.register": ("/oauth/register", "paths.register"),
    "gates.paths.tokenRequest": ("/oauth/token", "paths.token"),
    "gates.ports.https": (8443, "tls.https_port"),
    "gates.ports.wss": (9443, "tls.wss_port"),
}
# Security settings, with the settings to use instead.
_UNSUPPORTED_SECURITY_SETTINGS = {
    "gates.security.enabled": "security.enabled (--secure)",
    "gates.security.tls": "tls.certificate and tls.key",
    "acl.enabled": "security.permissions, a file with the rights of each client",
}
_DATA_PERSISTENCE_HINT_MESSAGE = (
    "SEPA keeps its dataset in files, and this broker in its data directory; `triplewire load` brings a dump into it"
)


def read_engine_jpar(path: Path) -> dict[str, dict[str, Any]]:
    """Translate the SEPA broker's JSON configuration file, engine.jpar, into this broker's settings.

    Raises:
        ConfigError: The file cannot be read, or enables SEPA's security.
    """
    table: dict[str, dict[str, Any]] = {}
    for name, value in _flatten_to_dotted_keys(_read_jpar(path)).items():
        if name in _UNSUPPORTED_SECURITY_SETTINGS:
            if _is_true(value):
                raise ConfigError(f"{path}: {name} cannot be imported: set {_UNSUPPORTED_SECURITY_SETTINGS[name]}")
        elif name in _CONFIG_KEYS_BY_SEPA_SETTING:
            section, key = _CONFIG_KEYS_BY_SEPA_SETTING[name]
            table.setdefault(section, {})[key] = _to_seconds(value, f"{path}: {name}") if key.endswith("_s") else value
        elif name in _SETTINGS_TO_WARN_IF_NOT_DEFAULT:
            usual_value, our_setting = _SETTINGS_TO_WARN_IF_NOT_DEFAULT[name]
            if value != usual_value:
                log.warning("%s: %s is ignored: set %s", path, name, our_setting)
        elif name == "dsConfig.firstDS.mode":
            if value != "mem":
                log.warning("%s: %s is ignored: %s", path, name, _DATA_PERSISTENCE_HINT_MESSAGE)
        elif name not in _IGNORED_SETTINGS and name != "dsConfig.firstDS.path":
            log.warning("%s: %s is ignored: there is no such setting here", path, name)
    return table


def read_endpoint_jpar(path: Path) -> dict[str, dict[str, Any]]:
    """Translate the SEPA broker's description of its SPARQL endpoint, endpoint.jpar, into store settings.

    An in-memory endpoint means the embedded store, and gives no settings.

    Raises:
        ConfigError: The file cannot be read, or lacks a setting that a remote endpoint needs.
    """
    document = _read_jpar(path)
    protocol = document.get("sparql11protocol")
    if not isinstance(protocol, dict):
        raise ConfigError(f"{path}: sparql11protocol must be an object")
    host = protocol.get("host") or document.get("host") or "in-memory"
    scheme = str(protocol.get("protocol", "jena-api")).lower()
    if host == "in-memory" or scheme.replace("_", "-") == "jena-api":
        log.warning("%s: %s", path, _DATA_PERSISTENCE_HINT_MESSAGE)
        return {}
    if scheme not in {"http", "https"}:
        raise ConfigError(f"{path}: sparql11protocol.protocol must be http or https, not {scheme}")
    store: dict[str, Any] = {}
    for operation in ("query", "update"):
        operation_settings = protocol.get(operation)
        if not isinstance(operation_settings, dict) or not isinstance(operation_settings.get("path"), str):
            raise ConfigError(f"{path}: sparql11protocol.{operation}.path must be a string")
        method = str(operation_settings.get("method", "POST")).upper()
        method = method.replace("URLENCODED", "URL_ENCODED")  # the SEPA article writes URLENCODED
        if method not in _SPARQL_ENDPOINT_HTTP_METHODS:
            raise ConfigError(
                f"{path}: sparql11protocol.{operation}.method must be one of {', '.join(_SPARQL_ENDPOINT_HTTP_METHODS)}"
            )
        url_path = operation_settings["path"].strip()
        port = f":{protocol['port']}" if protocol.get("port") not in {None, -1} else ""
        store[f"{operation}_endpoint"] = f"{scheme}://{host}{port}/{url_path.lstrip('/')}"
        store[f"{operation}_method"] = method
    if document.get("graphs"):
        log.warning("%s: graphs is ignored: clients name the graphs of a request", path)
    return {"store": store}


def _read_jpar(path: Path) -> dict[str, Any]:
    try:
        document = json.loads(decode_text(path.read_bytes()))
    except (OSError, ValueError) as error:
        raise ConfigError(f"{path}: {error}") from error
    if isinstance(document, dict) and isinstance(document.get("parameters"), dict):
        document = document["parameters"]
    if not isinstance(document, dict):
        raise ConfigError(f"{path}: must be a JSON object")
    return document


def _flatten_to_dotted_keys(table: Mapping[str, Any], path: str = "") -> dict[str, Any]:
    flat: dict[str, Any] = {}
    for key, value in table.items():
        name = f"{path}.{key}" if path else key
        flat |= _flatten_to_dotted_keys(value, name) if isinstance(value, dict) else {name: value}
    return flat


def _is_true(value: Any) -> bool:
    return value is True or str(value).strip().lower() == "true"


def _to_seconds(milliseconds: Any, setting: str) -> float:
    try:
        return float(milliseconds) / 1000
    except (TypeError, ValueError) as error:
        raise ConfigError(f"{setting} must be a number, not {milliseconds!r}") from error
