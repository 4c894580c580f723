"""Downloading the RDF documents that LOAD names, and the contexts that JSON-LD links to.

Unlike Oxigraph's own loader, this limits size and time. It follows no redirects, which could lead to any host.
"""

from __future__ import annotations

import time
from collections.abc import Iterable
from typing import Final, NamedTuple
from urllib.parse import urljoin

from pyoxigraph import RdfFormat

from triplewire.broker.config import LimitsConfig
from triplewire.broker.rdf_files.linked_contexts import (
    MAX_CONTEXT_BYTES,
    ContextError,
    inline_contexts,
    may_link_contexts,
)
from triplewire.broker.rdf_files.nesting import check_json_ld_depth
from triplewire.broker.rdf_files.plain_json import JSON_LD_FORMATS
from triplewire.broker.runtime.text_files import transcode_to_utf8
from triplewire.broker.sparql.network_access import is_url_allowed
from triplewire.broker.wire.media import JSON_LD, bare_media_type

MAX_CONTEXTS: Final = 32
# For a document and all its contexts, because a LOAD blocks all later updates. Each network wait may take half of this
# time, and none starts after the other half.
_TIMEOUT_S: Final = 10.0
_CONTEXT_ACCEPT_HEADER: Final = f"{JSON_LD.media_type}, application/json;q=0.9, */*;q=0.1"


class DownloadFailed(Exception):
    """A document cannot be downloaded. The message continues a sentence whose subject is that document."""


class Download(NamedTuple):
    """A response. `json_ld_url` is the version in JSON-LD that its Link header names, if any."""

    content_type: str | None
    data: bytes
    json_ld_url: str | None


class DocumentDownloader:
    """A blocking downloader for the documents of one request or LOAD, which share its limits.

    Args:
        context_hosts: The hosts from which contexts may come.
        limits: `body_bytes` limits a document, and also its contexts together.
    """

    def __init__(self, context_hosts: Iterable[str], limits: LimitsConfig) -> None:
        self._context_hosts = tuple(context_hosts)
        self._limits = limits
        self._deadline: float | None = None
        self._contexts_by_url: dict[str, bytes] = {}
        self._remaining_context_bytes = limits.body_bytes

    def download(self, url: str, accept: str) -> Download:
        """Download a document from a host that the caller has checked, or raise `DownloadFailed`."""
        max_bytes = self._limits.body_bytes
        download = self._download(url, accept, max_bytes)
        if len(download.data) > max_bytes:
            raise DownloadFailed(f"is over {max_bytes} bytes (limits.body_bytes)")
        return download

    def inline_contexts(self, data: bytes, format_: RdfFormat, base_iri: str) -> bytes:
        """Return a UTF-8 document with the contexts that it links to written into it.

        Raises:
            ContextError: A context's host is not allowed, or the context is not available, invalid or beyond a limit.
            QueryTooComplex: The document or a context is nested too deeply.
        """
        if format_ not in JSON_LD_FORMATS or not may_link_contexts(data):
            return data
        check_json_ld_depth(data, self._limits.nesting)
        inlined = b"".join(inline_contexts(data, base_iri, self._read_context, self._remaining_context_bytes))
        self._remaining_context_bytes -= max(0, len(inlined) - len(data))
        return inlined

    def _read_context(self, url: str) -> bytes:
        if url not in self._contexts_by_url:
            if len(self._contexts_by_url) >= MAX_CONTEXTS:
                raise ContextError(url, f"exceeds the limit of {MAX_CONTEXTS} linked contexts")
            download = self._download_context(url)
            # JSON-LD 1.1, 6.2: schema.org, for example, responds with HTML and a link to its context.
            if download.json_ld_url is not None and not bare_media_type(download.content_type).endswith("json"):
                download = self._download_context(download.json_ld_url)
            check_json_ld_depth(transcode_to_utf8(download.data), self._limits.nesting)
            self._contexts_by_url[url] = download.data
        return self._contexts_by_url[url]

    def _download_context(self, url: str) -> Download:
        if not is_url_allowed(url, self._context_hosts):
            raise ContextError(
                url,
                "is not fetched: only HTTP URLs on the hosts in sparql.load_hosts are. Add its host there, write the "
                "context into the document, or use `triplewire load --context`",
            )
        try:
            return self._download(url, _CONTEXT_ACCEPT_HEADER, MAX_CONTEXT_BYTES)
        except DownloadFailed as error:
            raise ContextError(url, str(error)) from error

    def _download(self, url: str, accept: str, max_bytes: int) -> Download:
        """Download a document, but stop as soon as more than `max_bytes` have arrived."""
        import httpx

        from .http import create_http_client

        self._check_deadline()
        chunks: list[bytes] = []
        size = 0
        try:
            with (
                create_http_client(timeout=_TIMEOUT_S / 2) as http,
                http.stream("GET", url, headers={"Accept": accept}) as response,
            ):
                if not response.is_success:
                    hint = ", and redirects are not followed" if response.has_redirect_location else ""
                    raise DownloadFailed(f"failed with HTTP status {response.status_code}{hint}")
                for chunk in response.iter_bytes():
                    chunks.append(chunk)
                    size += len(chunk)
                    self._check_deadline()
                    if size > max_bytes:
                        break
            link = response.links.get("alternate", {})
            json_ld_url = urljoin(url, link["url"]) if link.get("type") == JSON_LD.media_type else None
        except (httpx.HTTPError, httpx.InvalidURL, ValueError) as error:
            raise DownloadFailed(f"failed: {error!s:.300}") from error
        return Download(response.headers.get("content-type"), b"".join(chunks), json_ld_url)

    def _check_deadline(self) -> None:
        now = time.monotonic()
        if self._deadline is None:
            self._deadline = now + _TIMEOUT_S / 2
        elif now > self._deadline:
            raise DownloadFailed("timed out")
