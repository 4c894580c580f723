"""The limits that the documents of one request share."""

from __future__ import annotations

import json
from contextlib import closing

import pytest
from pyoxigraph import RdfFormat
from support.stub_endpoint import StubEndpoint

from triplewire.broker.config import LimitsConfig
from triplewire.broker.outbound.documents import DocumentDownloader
from triplewire.broker.rdf_files.linked_contexts import ContextError


def test_contexts_of_all_documents_count_towards_one_size_limit():
    with closing(StubEndpoint()) as server:
        server.answer = (200, "application/ld+json", json.dumps({"@context": {"x": "urn:" + "x" * 4000}}))
        downloader = DocumentDownloader([server.url.removeprefix("http://")], LimitsConfig(body_bytes=10_000))
        document = json.dumps({"@context": server.url, "x": 1}).encode()
        for _ in range(2):
            downloader.inline_contexts(document, RdfFormat.JSON_LD, server.url)
        with pytest.raises(ContextError, match=r"limits\.body_bytes"):
            downloader.inline_contexts(document, RdfFormat.JSON_LD, server.url)
