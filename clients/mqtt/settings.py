"""The settings of an MQTT connection, and how they are read from `extended.mqtt` in an application profile."""

from __future__ import annotations

import ssl
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from triplewire.broker.errors import ProfileError
from triplewire.broker.runtime.text_files import read_secret_line
from triplewire.broker.runtime.tls import create_client_context
from triplewire.jsap.endpoints import parse_port
from triplewire.jsap.json_members import get_boolean, get_object, get_string, get_strings, join_dotted_path

JSAP_MQTT_SECTION_PATH = "extended.mqtt"
_DEFAULT_PORT, _DEFAULT_TLS_PORT = 1883, 8883
_DEFAULT_CLIENT_ID = "triplewire-monitoring"


@dataclass(frozen=True, slots=True, kw_only=True)
class MqttTlsFiles:
    """The paths of the certificate authority, the client certificate and its key.

    The default authorities are the system's.
    """

    authority: str | None = None
    certificate: str | None = None
    key: str | None = None

    def create_ssl_context(self) -> ssl.SSLContext:
        """Create the TLS context. Raise `OSError`, which includes `ssl.SSLError`, if a file is unusable."""
        context = create_client_context(self.authority)
        if self.certificate is not None:
            context.load_cert_chain(self.certificate, self.key)
        return context


@dataclass(frozen=True, slots=True, kw_only=True)
class MqttSettings:
    """The settings of an MQTT connection. Names that end in `_s` are seconds."""

    host: str = "localhost"
    port: int = _DEFAULT_PORT
    topics: tuple[str, ...] = ("#",)  # topic filters, which may contain wildcards
    client_id: str = _DEFAULT_CLIENT_ID  # the client ID, which names the session; each adapter needs its own
    username: str | None = None
    password_file: str | None = None
    tls: MqttTlsFiles | None = None
    in_flight: int = 100  # the maximum number of unacknowledged messages
    # The maximum number of waiting QoS 0 messages; more are lost and counted.
    max_queued_qos0_messages: int = 10_000
    session_expiry_s: int = 86_400  # how long the server retains messages for a disconnected client
    keep_alive_s: int = 60  # a server that has gone silent is noticed after at most twice this time
    protocol_version: str = "auto"  # "5", "3.1.1", or "auto": 5 if the server supports it
    clean_session: bool = False  # for 3.1.1, whose sessions never expire: end the session with the connection

    @classmethod
    def from_jsap_profile(cls, extended: Mapping[str, Any]) -> MqttSettings:
        """Read the settings from the `extended` section of an application profile.

        Raises:
            ProfileError: A field is invalid.
        """
        section = get_object(extended, "mqtt", "extended")
        tls = _read_tls_files(get_object(section, "tls", JSAP_MQTT_SECTION_PATH))
        return cls(
            host=get_string(section, "host", JSAP_MQTT_SECTION_PATH) or "localhost",
            port=parse_port(section.get("port"), JSAP_MQTT_SECTION_PATH)
            or (_DEFAULT_TLS_PORT if tls else _DEFAULT_PORT),
            topics=get_strings(section, "topics", JSAP_MQTT_SECTION_PATH) or ("#",),
            client_id=get_string(section, "client", JSAP_MQTT_SECTION_PATH) or _DEFAULT_CLIENT_ID,
            username=get_string(section, "username", JSAP_MQTT_SECTION_PATH),
            password_file=get_string(section, "password-file", JSAP_MQTT_SECTION_PATH),
            tls=tls,
            in_flight=_read_positive_int(section, "in-flight", 100, 65_535),
            max_queued_qos0_messages=_read_positive_int(section, "queue", 10_000, 1_000_000_000),
            session_expiry_s=_read_positive_int(section, "session-s", 86_400, 2**32 - 1),
        )

    def read_password(self) -> str | None:
        """Read the first line of the password file. Raises OSError if the file cannot be read."""
        if self.password_file is None:
            return None
        return read_secret_line(self.password_file)


def _read_tls_files(section: Mapping[str, Any]) -> MqttTlsFiles | None:
    path = join_dotted_path(JSAP_MQTT_SECTION_PATH, "tls")
    if not get_boolean(section, "enable", path, default=bool(section)):
        return None
    return MqttTlsFiles(
        authority=get_string(section, "authority", path),
        certificate=get_string(section, "certificate", path),
        key=get_string(section, "key", path),
    )


def _read_positive_int(section: Mapping[str, Any], name: str, default: int, maximum: int) -> int:
    value = section.get(name, default)
    if isinstance(value, bool) or not isinstance(value, int) or not 0 < value <= maximum:
        raise ProfileError(
            join_dotted_path(JSAP_MQTT_SECTION_PATH, name),
            f"expected an integer from 1 to {maximum}, not {value!r}",
        )
    return value
