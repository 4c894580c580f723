"""The lines that a broker prints when it is ready."""

from __future__ import annotations

import shlex

from triplewire.broker.config import Config
from triplewire.broker.dataset.directory.engine_file import choose_engine
from triplewire.broker.runtime.owner_file import DEFAULT_DATA_DIRECTORY
from triplewire.broker.values.listings import shorten_listing
from triplewire.broker.values.redaction import redact_url, redact_url_credentials

from .ports import ListeningAddresses

_MAX_STREAMS_IN_BANNER = 8


def format_startup_banner(config: Config, addresses: ListeningAddresses) -> list[str]:
    """Return the lines to print at the start: one for each URL, one for the location of the data, then `ready`."""
    paths = config.paths
    http = addresses.http
    lines = [
        f"page       http://{http}/",
        f"sparql     http://{http}{paths.sparql}   ({paths.query}, {paths.update}, {paths.graph_store})",
        f"subscribe  ws://{addresses.websocket}{paths.subscribe}   (also on the page's port; SSE at http://{http}{paths.subscribe})",
    ]
    if addresses.https:
        lines.append(f"tls        https://{addresses.https}/ and wss://{addresses.wss}{paths.subscribe}")
    names = [name for name, stream in config.streams.items() if stream.kind != "none"]
    names = shorten_listing(names, _MAX_STREAMS_IN_BANNER)
    tls_suffix = f" and https://{addresses.stream_tls}/" if addresses.stream_tls else ""
    lines.append(f"streams    http://{addresses.stream}/{tls_suffix}   ({', '.join(names) or 'there are none'})")
    if addresses.links:
        lines.append(f"links      {addresses.links}   (trackers: {', '.join(config.relay.trackers)})")
    lines.append(f"data       {_describe_data_location(config)}")
    if not config.security.enabled:
        url_option = "" if http.endswith(":8000") else f" --url http://{http}"
        lines.append(f"try        triplewire subscribe{url_option} 'SELECT * {{ ?s ?p ?o }}'")
    elif config.store.data and not config.security.provider:
        data_option = "" if config.store.data == DEFAULT_DATA_DIRECTORY else f" --data {shlex.quote(config.store.data)}"
        lines.append(f"login      required; for a link: triplewire invite NAME{data_option}")
    else:
        lines.append("login      required")
    return [*map(redact_url_credentials, lines), "ready"]


def _describe_data_location(config: Config) -> str:
    if config.store.query_endpoint:
        return f"at {redact_url(config.store.query_endpoint)}"
    copy = f", with a copy in {config.store.data}" if config.store.data else ""
    if config.follow.url:
        return f"at {config.follow.url}, which this broker follows{copy}"
    if config.journal.kafka:
        return f"in the topic {config.journal.topic} at {config.journal.kafka}, shared with other brokers{copy}"
    if config.store.data:
        return f"in the directory {config.store.data}" + (
            ", queried on disk" if choose_engine(config.store) == "disk" else ""
        )
    return "in memory only, and lost when the broker stops"
