"""SEPA's engine.jpar and endpoint.jpar as settings: wrapped in `parameters` (up to 0.13) or not (later).

What has a counterpart here is taken over, and the rest is named in the log, but what SEPA itself never used.  What would
change who may do what is refused: a broker that was told to be secure must not start open.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from triplewire.broker.errors import ConfigError
from triplewire.broker.wire.marked_text import decoded

log = logging.getLogger("triplewire.broker.jpar")

_METHODS = ("GET", "POST", "URL_ENCODED_POST")
# SEPA's path -> our setting; where that is in seconds, SEPA's is in milliseconds.
_ENGINE = {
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
# Read by SEPA and without a meaning here, or never read by SEPA at all.
_PASSED_OVER = frozenset(
    {
        "processor.reliableUpdate",  # an update is always answered after its notifications are queued
        "spu.timeout",
        "gates.paths.unsubscribe",
        "gates.paths.securePath",  # each path is there below /secure, too
        "gates.paths.secure",
        "gates.security.type",  # of what must be off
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
# Left as they are here, and named where SEPA's file has another value.
_OURS = {
    "gates.paths.register": ("/oauth/register", "paths.register"),
    "gates.paths.tokenRequest": ("/oauth/token", "paths.token"),
    "gates.ports.https": (8443, "tls.https_port"),
    "gates.ports.wss": (9443, "tls.wss_port"),
}
# What is set instead.
_MUST_BE_OFF = {
    "gates.security.enabled": "security.enabled (--secure)",
    "gates.security.tls": "tls.certificate and tls.key",
    "acl.enabled": "security.permissions, a file with the rights of each client",
}
_KEPT = "SEPA keeps its dataset in files, and this broker with --data DIR; `triplewire load` brings a dump into it"


def engine_settings(path: Path) -> dict[str, dict[str, Any]]:
    """The settings of an engine.jpar.

    Raises:
        ConfigError: it can't be read, or asks for security, which these settings can't give.
    """
    table: dict[str, dict[str, Any]] = {}
    for name, value in _leaves(_read(path)).items():
        if name in _MUST_BE_OFF:
            if _is_true(value):
                raise ConfigError(f"{path}: {name} can't be taken over: set {_MUST_BE_OFF[name]}")
        elif name in _ENGINE:
            section, key = _ENGINE[name]
            table.setdefault(section, {})[key] = (
                _seconds(value, f"{path}: {name}") if key.endswith("_s") else value
            )
        elif name in _OURS:
            usual, ours = _OURS[name]
            if value != usual:
                log.warning("! %s: %s is not taken over: set %s", path, name, ours)
        elif name == "dsConfig.firstDS.mode":
            if value != "mem":
                log.warning("! %s: %s is not taken over: %s", path, name, _KEPT)
        elif name not in _PASSED_OVER and name != "dsConfig.firstDS.path":
            log.warning("! %s: %s is not taken over: there is no such setting here", path, name)
    return table


def endpoint_settings(path: Path) -> dict[str, dict[str, Any]]:
    """The settings of an endpoint.jpar; an in-memory endpoint is the embedded store.

    Raises:
        ConfigError: it can't be read, or lacks what a remote endpoint needs.
    """
    document = _read(path)
    protocol = document.get("sparql11protocol")
    if not isinstance(protocol, dict):
        raise ConfigError(f"{path}: sparql11protocol must be an object")
    host = protocol.get("host") or document.get("host") or "in-memory"
    scheme = str(protocol.get("protocol", "jena-api")).lower()
    if host == "in-memory" or scheme.replace("_", "-") == "jena-api":
        log.warning("! %s: %s", path, _KEPT)
        return {}
    if scheme not in {"http", "https"}:
        raise ConfigError(f"{path}: sparql11protocol.protocol must be http or https, not {scheme}")
    store: dict[str, Any] = {}
    for operation in ("query", "update"):
        found = protocol.get(operation)
        if not isinstance(found, dict) or not isinstance(found.get("path"), str):
            raise ConfigError(f"{path}: sparql11protocol.{operation}.path must be a text")
        method = str(found.get("method", "POST")).upper()
        if method not in _METHODS:
            raise ConfigError(
                f"{path}: sparql11protocol.{operation}.method must be one of {', '.join(_METHODS)}"
            )
        place = found["path"].strip()
        port = f":{protocol['port']}" if protocol.get("port") not in {None, -1} else ""
        store[f"{operation}_endpoint"] = f"{scheme}://{host}{port}/{place.lstrip('/')}"
        store[f"{operation}_method"] = method
    if document.get("graphs"):
        log.warning("! %s: graphs is not taken over: clients name the graphs of a request", path)
    return {"store": store}


def _read(path: Path) -> dict[str, Any]:
    try:
        document = json.loads(decoded(path.read_bytes()))
    except (OSError, ValueError) as error:
        raise ConfigError(f"{path}: {error}") from error
    if isinstance(document, dict) and isinstance(document.get("parameters"), dict):
        document = document["parameters"]
    if not isinstance(document, dict):
        raise ConfigError(f"{path}: must be a JSON object")
    return document


def _leaves(table: Mapping[str, Any], path: str = "") -> dict[str, Any]:
    found: dict[str, Any] = {}
    for key, value in table.items():
        name = f"{path}.{key}" if path else key
        found |= _leaves(value, name) if isinstance(value, dict) else {name: value}
    return found


def _is_true(value: Any) -> bool:
    return value is True or str(value).strip().lower() == "true"


def _seconds(milliseconds: Any, where: str) -> float:
    try:
        return float(milliseconds) / 1000
    except (TypeError, ValueError) as error:
        raise ConfigError(f"{where} must be a number, not {milliseconds!r}") from error
