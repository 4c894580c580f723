"""Derivation of a stream's consume and publish URLs from any one of its URLs."""

from __future__ import annotations

import re
from urllib.parse import urlsplit, urlunsplit

CONSUME_ENDPOINTS = ("stream", "compressed", "priority")
_TRACKER_URL_PATH_PATTERN = re.compile(rf"/consume/[^/]+/(?:{'|'.join(CONSUME_ENDPOINTS)})\Z")
_ALL_STREAM_ENDPOINTS = {*CONSUME_ENDPOINTS, "long-polling", "publish", "publish-cont"}


def consume_url(url: str, endpoint: str = "compressed") -> str:
    """Return the URL to read a stream from, given any of the stream's URLs.

    A `url` that already ends in one of `CONSUME_ENDPOINTS` is returned unchanged. Otherwise the result ends in
    `endpoint`.

    Raises:
        ValueError: `url` is not the http or https URL of a stream.
    """
    return _build_stream_endpoint_url(url, endpoint, CONSUME_ENDPOINTS)


def publish_url(url: str, endpoint: str = "publish") -> str:
    """Return the URL to publish events to, given any of the stream's URLs.

    Raises:
        ValueError: `url` is not the http or https URL of a stream.
    """
    return _build_stream_endpoint_url(url, endpoint, ())


def is_tracker_url(url: str) -> bool:
    """Return whether a URL ends like /consume/NAME/compressed, the path at which a tracker redirects to a relay."""
    return _TRACKER_URL_PATH_PATTERN.search(urlsplit(url).path) is not None


def _build_stream_endpoint_url(url: str, endpoint: str, accepted_endpoints: tuple[str, ...]) -> str:
    parts = urlsplit(url)
    stream_path, _, last_segment = parts.path.rstrip("/").rpartition("/")
    if parts.scheme not in {"http", "https"} or not parts.hostname or not last_segment:
        raise ValueError(f"expected a stream URL such as http://localhost:8001/events, not {url!r}")
    # A single segment is always the stream's name, because a stream may be called `stream`.
    if stream_path and last_segment in accepted_endpoints:
        return url
    path = stream_path if stream_path and last_segment in _ALL_STREAM_ENDPOINTS else f"{stream_path}/{last_segment}"
    return urlunsplit((parts.scheme, parts.netloc, f"{path}/{endpoint}", parts.query, ""))
