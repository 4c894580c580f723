"""Where a journal is, as the options of a Spark source: texts, as Spark has no other.

`data` is a broker's directory; or `url` is a running broker, with `token`, `token_file` (read anew each time) or
`identity` (registered at first, kept in `credentials`) where it is secure, `ca`, and `insecure`; or `url` is the topic of
brokers that share a dataset, as `kafka://host:9092/triplewire`, with `secret`, `ca` and `sasl` as in their settings.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, fields
from pathlib import Path
from urllib.parse import urlsplit

from triplewire.broker.config import JournalConfig
from triplewire.clients.client_credentials import ClientCredentials
from triplewire.clients.protocol.addresses import Addresses
from triplewire.clients.protocol.authorization import Authorization, source_of
from triplewire.clients.settings import ClientSettings

from .broker import JournalBroker
from .directory import JournalDirectory
from .place import Origin, OriginError


@dataclass(frozen=True, slots=True)
class JournalOptions:
    """Which journal, and how whoever reads it proves who it is."""

    data: str = ""
    url: str = ""
    token: str = field(default="", repr=False)
    token_file: str = ""
    identity: str = ""
    credentials: str = ""
    ca: str = ""
    insecure: bool = False
    secret: str = ""
    sasl: str = ""

    @classmethod
    def of(cls, options: Mapping[str, str]) -> JournalOptions:
        """The options of a source; Spark may have made their names lower case, and others may be among them.

        Raises:
            OriginError: there is no journal named, or two.
        """
        known = {one.name for one in fields(cls)}
        given = {name.lower(): value for name, value in options.items() if name.lower() in known}
        insecure = given.pop("insecure", "false") == "true"
        made = cls(**given, insecure=insecure)
        if bool(made.data) == bool(made.url):
            raise OriginError("the journal's source needs one of `data` and `url`")
        return made

    def texts(self) -> dict[str, str]:
        """The same as options of a source."""
        given = {name: value for name, value in asdict(self).items() if value}
        return given | {"insecure": "true" if self.insecure else "false"}

    def origin(self) -> Origin:
        """The journal itself."""
        if self.data:
            return JournalDirectory(Path(self.data))
        if self.url.startswith(("kafka://", "kafka+ssl://")):
            return self._topic()
        settings = ClientSettings(ca_file=self.ca or None, verify=not self.insecure)
        return JournalBroker(self.url, source_of(self._authorization(settings)), settings)

    def _topic(self) -> Origin:
        try:
            from .kafka import JournalTopic  # noqa: PLC0415 - it needs an extra
        except ModuleNotFoundError as error:
            raise OriginError(f"{error.name} is missing: pip install 'triplewire[kafka]'") from error
        url, usual = urlsplit(self.url), JournalConfig()
        topic, sasl = url.path.strip("/") or usual.topic, self.sasl or usual.sasl
        servers = f"{url.scheme}://{url.netloc}"
        return JournalTopic(
            JournalConfig(kafka=servers, topic=topic, secret=self.secret, ca=self.ca, sasl=sasl)
        )

    def _authorization(self, settings: ClientSettings) -> Authorization | None:
        if self.token_file:
            return lambda: _first_line(self.token_file)
        if self.token:
            return lambda: self.token
        if not self.identity:
            return None
        at = Addresses.of(self.url)
        return ClientCredentials(
            self.identity, at.register, at.token, file=self.credentials or None, settings=settings
        )


def _first_line(path: str) -> str:
    try:
        with Path(path).open(encoding="utf-8") as lines:
            return lines.readline(65_536).strip()
    except (OSError, UnicodeDecodeError) as error:
        raise OriginError(f"{path}: no token can be read: {error}") from error
