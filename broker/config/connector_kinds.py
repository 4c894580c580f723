"""The table of the kinds of connectors. A further kind needs a row here, and a module in `gates/connectors/transports`.

That module has the function `create_source` if the kind has inputs, and `create_sink` if it has outputs. It is imported
only if the settings use the kind. A webhook's sink is built directly, because it also needs the variables of the query.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class ConnectorKind:
    """A protocol by which an input gets its messages, or an output sends them.

    Attributes:
        name: The kind's name in error messages.
        module: The module in `gates/connectors/transports` that implements the kind. Posts need none.
        schemes: The schemes of the URLs that select the kind.
        extra: The extra of the package that installs the kind's library, if it needs one.
        has_topics: Whether the URL is a `TopicAddress`, and the server keeps messages under the input's client ID.
        has_keys: Whether a message can have a key.
    """

    name: str
    module: str = ""
    schemes: tuple[str, ...] = ()
    extra: str = ""
    has_topics: bool = False
    has_keys: bool = False


MQTT = ConnectorKind("MQTT", "mqtt", ("mqtt", "mqtts"), extra="mqtt", has_topics=True)
KAFKA = ConnectorKind("Kafka", "kafka", ("kafka", "kafka+ssl"), extra="kafka", has_topics=True, has_keys=True)
WEBHOOK = ConnectorKind("webhook", "webhook", ("http", "https"))
FEED = ConnectorKind("polled", "feed", ("http", "https"))
POST = ConnectorKind("posted")  # selected by the setting `receive`

INPUT_KINDS = (MQTT, KAFKA, FEED, POST)
OUTPUT_KINDS = (WEBHOOK, MQTT, KAFKA)


def find_kind(url: str, kinds: Iterable[ConnectorKind]) -> ConnectorKind | None:
    """Return the kind that has the scheme of `url`, or None if none of `kinds` has it."""
    scheme, separator, _ = url.partition("://")
    return next((kind for kind in kinds if separator and scheme in kind.schemes), None)
