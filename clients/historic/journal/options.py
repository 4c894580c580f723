"""The options of the Spark data source that locate a journal. Spark passes all options as strings.

There are three kinds of location:

- `data` is a broker's data directory.
- `url` is a running broker. A secure broker needs `token`, `token_file` (read again for each request) or
  `identity` (registered on first use and stored in `credentials`). `ca` and `insecure` configure TLS.
- `url` is the Kafka topic of brokers that share a dataset, such as `kafka://host:9092/triplewire`. `secret`,
  `ca` and `sasl` have the same meaning as in the brokers' settings.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, fields
from pathlib import Path
from urllib.parse import urlsplit

from triplewire.broker.config import JournalConfig
from triplewire.broker.runtime.extras import describe_missing_extra
from triplewire.broker.runtime.text_files import read_token_line
from triplewire.clients.client_credentials import ClientCredentials
from triplewire.clients.protocol.addresses import EndpointUrls
from triplewire.clients.protocol.authorization import Authorization, as_token_source
from triplewire.clients.settings import ClientSettings

from .broker import HttpJournalSource
from .directory import DirectoryJournalSource
from .origin import JournalReadError, ReadableJournalSource


@dataclass(frozen=True, slots=True)
class JournalSourceOptions:
    """Location of a journal, and the credentials for reading it. The field names are the option names."""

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
    def from_spark_options(cls, options: Mapping[str, str]) -> JournalSourceOptions:
        """Parse the options of a Spark source. Names are case-insensitive, and unknown options are ignored.

        Raises:
            JournalReadError: Neither or both of `data` and `url` are set.
        """
        field_names = {option_field.name for option_field in fields(cls)}
        values = {name.lower(): value for name, value in options.items() if name.lower() in field_names}
        insecure = values.pop("insecure", "false") == "true"
        parsed = cls(**values, insecure=insecure)
        if bool(parsed.data) == bool(parsed.url):
            raise JournalReadError("the journal's source needs one of `data` and `url`")
        return parsed

    def to_spark_options(self) -> dict[str, str]:
        """Return the options as the strings that a Spark source takes."""
        values = {name: value for name, value in asdict(self).items() if value}
        return values | {"insecure": "true" if self.insecure else "false"}

    def create_journal_source(self) -> ReadableJournalSource:
        """Create the reader for the journal at this location."""
        if self.data:
            return DirectoryJournalSource(Path(self.data))
        if self.url.startswith(("kafka://", "kafka+ssl://")):
            return self._create_kafka_journal_source()
        settings = ClientSettings(ca_file=self.ca or None, verify=not self.insecure)
        return HttpJournalSource(self.url, as_token_source(self._create_authorization(settings)), settings)

    def _create_kafka_journal_source(self) -> ReadableJournalSource:
        try:
            from .kafka import KafkaJournalSource
        except ModuleNotFoundError as error:
            raise JournalReadError(describe_missing_extra("a journal in Kafka", "kafka")) from error
        url = urlsplit(self.url)
        defaults = JournalConfig()
        topic = url.path.strip("/") or defaults.topic
        sasl = self.sasl or defaults.sasl
        servers = f"{url.scheme}://{url.netloc}"
        return KafkaJournalSource(JournalConfig(kafka=servers, topic=topic, secret=self.secret, ca=self.ca, sasl=sasl))

    def _create_authorization(self, settings: ClientSettings) -> Authorization | None:
        if self.token_file:
            return lambda: _read_token_file(self.token_file)
        if self.token:
            return lambda: self.token
        if not self.identity:
            return None
        addresses = EndpointUrls.from_url(self.url)
        return ClientCredentials(
            self.identity,
            addresses.oauth_register,
            addresses.oauth_token,
            file=self.credentials or None,
            settings=settings,
        )


def _read_token_file(path: str) -> str:
    try:
        return read_token_line(path)
    except (OSError, UnicodeDecodeError) as error:
        raise JournalReadError(f"{path}: cannot read the token: {error}") from error
