"""The list of streams: an HTML page for people, and a DCAT catalog in JSON-LD with SSN/SOSA terms for programs.

See W3C DCAT 3, section 6 for datasets and distributions, and W3C SSN, section 4 for sensors. A stream's rate
and sources are computed from the newest events in its history.
"""

from __future__ import annotations

import base64
import hashlib
import json
import time
from collections.abc import Callable, Mapping, Sequence
from html import escape
from typing import Any
from urllib.parse import quote

from triplewire.broker.rights import Access

from .feed import Feed

STREAM_LIST_URL_PATH = "/streams"
JSON_LD_MEDIA_TYPE = "application/ld+json"
_MAX_LISTED_SOURCE_IDS = 100  # per stream
_MAX_EVENTS_SCANNED_FOR_SOURCES = 2048  # to find a stream's sources
_EVENT_RATE_WINDOW_S = 60.0
_STREAM_SUMMARY_CACHE_TTL_S = 1.0
_JSON_LD_CONTEXT = {
    "dcat": "http://www.w3.org/ns/dcat#",
    "dct": "http://purl.org/dc/terms/",
    "sosa": "http://www.w3.org/ns/sosa/",
    "ssn": "http://www.w3.org/ns/ssn/",
    "ssn-system": "http://www.w3.org/ns/ssn/systems/",
    "tw": "urn:triplewire:",
    "dcat:accessURL": {"@type": "@id"},
}
_ZTREAMY_MEDIA_TYPE = "application/ztreamy-stream"
_HTTP_DCAT_DISTRIBUTIONS = (
    ("stream", _ZTREAMY_MEDIA_TYPE, "events as they arrive"),
    ("compressed", _ZTREAMY_MEDIA_TYPE, "the same, always compressed"),
    ("stream", "application/x-ldjson", "one JSON object per line"),
    ("stream", "text/event-stream", "events, for browsers"),
    ("long-polling", _ZTREAMY_MEDIA_TYPE, "events since last-seen, or else the next batch"),
    ("priority", _ZTREAMY_MEDIA_TYPE, "without batching delay, for relays"),
)
_WEBSOCKET_DCAT_DISTRIBUTIONS = (
    ("stream", "application/x-ldjson", "WebSocket text messages with one JSON object per line"),
    ("stream", _ZTREAMY_MEDIA_TYPE, "binary WebSocket messages, with the subprotocol ztreamy-stream"),
)
_PAGE_CSS = (
    "body{font:1rem/1.5 system-ui;margin:2rem auto;max-width:60rem;padding:0 1rem}table{border-collapse:collapse}td,"
    "th{text-align:left;padding:.2rem 1rem .2rem 0}"
)
# Allows the page's own style sheet and nothing else.
_CONTENT_SECURITY_POLICY = (
    "default-src 'none'; base-uri 'none'; form-action 'none'; style-src 'sha256-"
    f"{base64.b64encode(hashlib.sha256(_PAGE_CSS.encode()).digest()).decode()}'"
)


class StreamListRenderer:
    """Renderer of the list of streams as HTML or JSON-LD. It reads `feeds` on every request, so `feeds` may change."""

    def __init__(
        self,
        feeds: Mapping[str, Feed],
        clock: Callable[[], float] = time.time,
        tracker_urls: Sequence[str] = (),
    ) -> None:
        """Create a renderer for the streams in `feeds`.

        `tracker_urls` are the URLs of the servers that direct clients to a relay. They are listed for streams with
        `overlay`.
        """
        self._feeds = feeds
        self._clock = clock
        self._tracker_urls = tracker_urls
        self._stream_summary_cache: dict[str, tuple[float, dict[str, Any]]] = {}

    def render(self, base_url: str, accept: str, access: Access) -> tuple[bytes, str]:
        """Return the body and media type of the list of the streams that `access` may read.

        `base_url` is the URL of the stream port, such as `http://localhost:8001`.
        """
        base_url = base_url.rstrip("/")
        summaries = [
            self._get_stream_summary(self._feeds[name])
            for name in sorted(self._feeds)
            if access.rights.may_consume(name, self._feeds[name].source_graphs)
        ]
        if _wants_html(accept):
            return _render_stream_list_html(base_url, summaries).encode(), "text/html; charset=utf-8"
        document = {
            "@context": _JSON_LD_CONTEXT,
            "@id": f"{base_url}{STREAM_LIST_URL_PATH}",
            "@type": "dcat:Catalog",
            "dct:title": "Streams",
            "dcat:dataset": [
                _build_dcat_dataset(base_url, summary) | self._build_tracker_url_property(summary["name"])
                for summary in summaries
            ],
        }
        return json.dumps(document, ensure_ascii=False, indent=1).encode("utf-8", "replace"), JSON_LD_MEDIA_TYPE

    def _build_tracker_url_property(self, name: str) -> dict[str, Any]:
        """Return the JSON-LD property with a stream's URL at each tracker (a server that redirects clients to relays).

        Return {} if there are no trackers, or no relays share the stream.
        """
        if not (self._tracker_urls and self._feeds[name].config.overlay):
            return {}
        return {"tw:tracker": [{"@id": f"{url.rstrip('/')}/#{quote(name, safe='')}"} for url in self._tracker_urls]}

    def _get_stream_summary(self, feed: Feed) -> dict[str, Any]:
        now = self._clock()
        cached = self._stream_summary_cache.get(feed.name)
        if cached is None or not now - _STREAM_SUMMARY_CACHE_TTL_S < cached[0] <= now:
            cached = self._stream_summary_cache[feed.name] = (now, _summarize_stream(feed, now))
            for removed_name in self._stream_summary_cache.keys() - self._feeds.keys():
                del self._stream_summary_cache[removed_name]
        return cached[1]


def _summarize_stream(feed: Feed, now: float) -> dict[str, Any]:
    history = feed.history
    entries = history.newest_entries(_MAX_EVENTS_SCANNED_FOR_SOURCES)
    oldest = next(iter(history), None)
    sources = dict.fromkeys(entry.event.source_id for entry in reversed(entries) if entry.event.source_id)
    return {
        "name": feed.name,
        "title": feed.config.title or feed.name,
        "kind": feed.config.kind,
        "source_id": feed.source_id,
        "of": feed.config.of,
        "rate": round(history.count_events_since(now - _EVENT_RATE_WINDOW_S) / _EVENT_RATE_WINDOW_S, 3),
        "sources": [*sources][:_MAX_LISTED_SOURCE_IDS],
        "more_sources": max(0, len(sources) - _MAX_LISTED_SOURCE_IDS),
        "kept": len(history),
        "since": oldest.accepted_at if oldest is not None else None,
        "newest": entries[-1].accepted_at if entries else None,
        "window_s": (feed.config.window_s, feed.config.max_window_s),
    }


def _build_dcat_dataset(base_url: str, summary: dict[str, Any]) -> dict[str, Any]:
    stream_url = f"{base_url}/{quote(summary['name'])}"
    dataset: dict[str, Any] = {
        "@id": stream_url,
        "@type": ["dcat:Dataset", "sosa:ObservationCollection"],
        "dct:identifier": summary["source_id"],
        "dct:title": summary["title"],
        "dct:type": summary["kind"],
        "dct:source": [{"@id": f"{base_url}/{quote(other)}"} for other in summary["of"]],
        "tw:itemsPerSecond": summary["rate"],
        "tw:itemsKept": summary["kept"],
        "tw:window": {"tw:leastSeconds": summary["window_s"][0], "tw:mostSeconds": summary["window_s"][1]},
        "sosa:madeBySensor": [{"@type": "sosa:Sensor", "dct:identifier": source} for source in summary["sources"]],
        "tw:sensorsNotListed": summary["more_sources"],
        "dcat:distribution": [
            *(_build_dcat_distribution(stream_url, *distribution) for distribution in _HTTP_DCAT_DISTRIBUTIONS),
            # ws: for http:, and wss: for https:
            *(
                _build_dcat_distribution(f"ws{stream_url.removeprefix('http')}", *distribution)
                for distribution in _WEBSOCKET_DCAT_DISTRIBUTIONS
            ),
        ],
    }
    if summary["newest"] is not None:
        dataset["dct:temporal"] = {
            "@type": "dct:PeriodOfTime",
            "dcat:startDate": _format_time(summary["since"]),
            "dcat:endDate": _format_time(summary["newest"]),
        }
    if summary["kind"] == "publish":
        dataset["tw:publish"] = {"@id": f"{stream_url}/publish"}
    return dataset


def _build_dcat_distribution(stream_url: str, endpoint: str, media_type: str, title: str) -> dict[str, Any]:
    return {
        "@type": "dcat:Distribution",
        "dct:title": title,
        "dcat:accessURL": f"{stream_url}/{endpoint}",
        "dcat:mediaType": media_type,
    }


def _format_time(timestamp: float) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(timestamp))


def _wants_html(accept: str) -> bool:
    """Return whether an Accept header names text/html before any JSON type, as browsers do."""
    html_index, json_index = accept.find("text/html"), accept.find("json")
    return html_index >= 0 and (json_index < 0 or html_index < json_index)


def _render_stream_list_html(base_url: str, summaries: list[dict[str, Any]]) -> str:
    rows = "".join(_render_stream_table_row(base_url, summary) for summary in summaries)
    return (
        "<!doctype html><html lang=en><meta charset=utf-8>"
        f'<meta http-equiv=Content-Security-Policy content="{_CONTENT_SECURITY_POLICY}">'
        f"<title>Streams</title><style>{_PAGE_CSS}</style>"
        "<h1>Streams</h1><table><tr><th>stream<th>kind<th>events per second<th>kept<th>newest<th>sources</tr>"
        f"{rows}</table><p>Read a stream with <code>curl -N {escape(base_url)}/NAME/stream</code>.</html>"
    )


def _render_stream_table_row(base_url: str, summary: dict[str, Any]) -> str:
    sources = ", ".join(escape(source) for source in summary["sources"][:5])
    unlisted_count = len(summary["sources"]) - 5 + summary["more_sources"]
    newest = "" if summary["newest"] is None else _format_time(summary["newest"])
    link = f"{escape(base_url)}/{quote(summary['name'])}/long-polling?past-events-limit=25&amp;non-blocking=1"
    return (
        f"<tr><td><a href='{link}'>{escape(summary['title'])}</a><td>{escape(summary['kind'])}<td>{summary['rate']}"
        f"<td>{summary['kept']}<td>{newest}<td>{sources}"
        f"{f' and {unlisted_count} more' if unlisted_count > 0 else ''}</tr>"
    )
