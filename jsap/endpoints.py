"""Construction of SPARQL 1.1 Protocol and SE Protocol endpoints from the members of a profile.

The defaults are those of SEPA's Java client. With TLS, the default port is 443.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from triplewire.broker.errors import ProfileError

from .json_members import JsonMembers, get_object, get_string, join_dotted_path

HTTP_PROTOCOL_KEY = "sparql11protocol"
SUBSCRIBE_PROTOCOL_KEY = "sparql11seprotocol"
URL_SCHEMES_BY_PROTOCOL = {HTTP_PROTOCOL_KEY: ("http", "https"), SUBSCRIBE_PROTOCOL_KEY: ("ws", "wss")}
HTTP_METHODS_BY_OPERATION = {
    "query": ("GET", "POST", "URL_ENCODED_POST", "URLENCODED_POST"),
    "update": ("POST", "URL_ENCODED_POST", "URLENCODED_POST"),
}
RESPONSE_FORMATS_BY_OPERATION = {"query": ("JSON", "XML", "CSV"), "update": ("JSON", "HTML")}

_DEFAULT_PORTS = {"http": 8000, "https": 443, "ws": 9000, "wss": 443}


@dataclass(frozen=True, slots=True)
class Endpoint:
    """The address of a query, update or subscription service.

    Attributes:
        url: The service's URL.
        method: "GET", "POST" or "URL_ENCODED_POST". Empty for subscriptions.
        format: The requested response format, such as "JSON". Empty for subscriptions.
    """

    url: str
    method: str = ""
    format: str = ""


def build_http_endpoint(operation: str, protocol: JsonMembers, host: str | None) -> Endpoint:
    """Build the HTTP endpoint for an `operation`, which is "query" or "update".

    Raises:
        ProfileError: The host is missing, or a member is invalid.
    """
    protocol_name = get_string(protocol, "protocol", HTTP_PROTOCOL_KEY)
    # jena_api means SEPA's in-process engine; such a profile is served over HTTP here.
    scheme = "https" if protocol_name == "https" else "http"
    settings = get_object(protocol, operation, HTTP_PROTOCOL_KEY)
    path = get_string(settings, "path", join_dotted_path(HTTP_PROTOCOL_KEY, operation)) or "/sparql"
    method = get_string(settings, "method", join_dotted_path(HTTP_PROTOCOL_KEY, operation)) or "URL_ENCODED_POST"
    return Endpoint(
        _build_url(scheme, host, protocol.get("port"), path, HTTP_PROTOCOL_KEY),
        method.upper().replace("URLENCODED", "URL_ENCODED"),  # the SEPA article's Listing 13 writes URLENCODED
        (get_string(settings, "format", join_dotted_path(HTTP_PROTOCOL_KEY, operation)) or "JSON").upper(),
    )


def build_subscribe_endpoint(protocol: JsonMembers, host: str | None) -> Endpoint:
    """Build the WebSocket endpoint for the protocol that the profile selects from `availableProtocols`.

    Raises:
        ProfileError: The host is missing, or the selected protocol is not available.
    """
    name = get_string(protocol, "protocol", SUBSCRIBE_PROTOCOL_KEY) or "ws"
    available = get_object(protocol, "availableProtocols", SUBSCRIBE_PROTOCOL_KEY)
    if name not in available and name not in URL_SCHEMES_BY_PROTOCOL[SUBSCRIBE_PROTOCOL_KEY]:
        raise ProfileError(
            join_dotted_path(SUBSCRIBE_PROTOCOL_KEY, "protocol"),
            f"{name!r} is not one of the availableProtocols",
        )
    path = join_dotted_path(SUBSCRIBE_PROTOCOL_KEY, f"availableProtocols.{name}")
    settings = get_object(available, name, join_dotted_path(SUBSCRIBE_PROTOCOL_KEY, "availableProtocols"))
    scheme = get_string(settings, "scheme", path) or (
        name if name in URL_SCHEMES_BY_PROTOCOL[SUBSCRIBE_PROTOCOL_KEY] else "ws"
    )
    if scheme not in URL_SCHEMES_BY_PROTOCOL[SUBSCRIBE_PROTOCOL_KEY]:
        raise ProfileError(join_dotted_path(path, "scheme"), f"expected ws or wss, not {scheme!r}")
    return Endpoint(
        _build_url(scheme, host, settings.get("port"), get_string(settings, "path", path) or "/subscribe", path)
    )


def _build_url(scheme: str, host: str | None, port: Any, path: str, member_path: str) -> str:
    hostname = (host or "").strip()
    if not hostname:
        raise ProfileError("host", "no host is given")
    if any(character in hostname for character in "/?#@ "):
        raise ProfileError("host", f"{hostname!r} is not the name of a host")
    if ":" in hostname and not hostname.startswith("["):
        hostname = f"[{hostname}]"  # RFC 3986, 3.2.2: an IPv6 address
    return f"{scheme}://{hostname}:{parse_port(port, member_path) or _DEFAULT_PORTS[scheme]}/{path.strip().lstrip('/')}"


def parse_port(port: Any, member_path: str) -> int | None:
    """Convert the value of a `port` member to a port number. Return None if the value is None."""
    if port is None:
        return None
    try:
        number = int(port)
    except (TypeError, ValueError):
        number = -1
    if isinstance(port, bool) or not 0 < number < 65536:
        raise ProfileError(join_dotted_path(member_path, "port"), f"{port!r} is not a port")
    return number
