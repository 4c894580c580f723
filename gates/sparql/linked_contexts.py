"""Downloading the contexts that uploaded JSON-LD links to, without holding up other clients."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

from triplewire.broker.errors import RequestError, TooManyRequests
from triplewire.broker.outbound.documents import DocumentDownloader
from triplewire.broker.rdf_files.documents import RdfDocument
from triplewire.broker.rdf_files.linked_contexts import may_link_contexts
from triplewire.broker.rdf_files.parse_errors import describe_parse_error
from triplewire.broker.rdf_files.plain_json import JSON_LD_FORMATS
from triplewire.broker.runtime.text_files import transcode_to_utf8
from triplewire.gates.http.request import HttpRequest

_MAX_CONCURRENT_UPLOADS = 64


def may_need_contexts(documents: Iterable[RdfDocument]) -> bool:
    """Return False if a quick search shows that no document links to a context."""
    try:
        return any(
            document.format in JSON_LD_FORMATS and may_link_contexts(transcode_to_utf8(document.data))
            for document in documents
        )
    except ValueError:  # the parser will report the encoding
        return False


class UploadContexts:
    """The source of contexts for uploads, which downloads them from `hosts`."""

    def __init__(self, hosts: Iterable[str] = ()) -> None:
        self._hosts = tuple(hosts)
        self._upload_count = 0

    async def inline(self, request: HttpRequest, documents: list[RdfDocument], base_iri: str) -> list[RdfDocument]:
        """Return the documents of a request with their contexts written into them.

        Raises:
            RequestError: A context is not allowed, not available, invalid or beyond a limit.
            TooManyRequests: Too many uploads are waiting for contexts.
        """
        # As for LOAD: the allowed hosts may have data that is not public, and may trust the broker's address.
        downloader = DocumentDownloader(() if request.client_access.is_anonymous else self._hosts, request.limits)
        if self._upload_count >= _MAX_CONCURRENT_UPLOADS:
            raise TooManyRequests(f"{_MAX_CONCURRENT_UPLOADS} uploads are already waiting for JSON-LD contexts")
        # A slow host would occupy the event loop's few shared threads, so each upload gets its own.
        executor = ThreadPoolExecutor(1, "contexts")
        self._upload_count += 1
        try:
            with request.reserve_client_quota("queries"):
                return await asyncio.wrap_future(executor.submit(_inline_contexts, downloader, documents, base_iri))
        finally:
            self._upload_count -= 1
            executor.shutdown(wait=False)


def _inline_contexts(downloader: DocumentDownloader, documents: list[RdfDocument], base_iri: str) -> list[RdfDocument]:
    try:
        return [
            replace(
                document, data=downloader.inline_contexts(transcode_to_utf8(document.data), document.format, base_iri)
            )
            for document in documents
        ]
    except ValueError as error:
        raise RequestError(f"cannot read the body: {describe_parse_error(error)}", code="parsing failed") from error
