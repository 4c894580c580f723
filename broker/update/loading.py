"""Reading the documents that LOAD names."""

from __future__ import annotations

from collections.abc import Iterable

from pyoxigraph import Quad

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import RequestError
from triplewire.broker.outbound.documents import DocumentDownloader, DownloadFailed
from triplewire.broker.rdf_files.encodings import apply_charset, transcode_document
from triplewire.broker.rdf_files.parse_errors import describe_parse_error
from triplewire.broker.rdf_files.parsing import open_parser
from triplewire.broker.rdf_files.plain_json import NO_RDF_IN_JSON, is_plain_json
from triplewire.broker.runtime.memory import check_memory_during
from triplewire.broker.wire.media import GRAPH_FORMATS, rdf_format

_ACCEPT_HEADER = ", ".join(format_.media_type for format_ in GRAPH_FORMATS)


def load_document(url: str, limits: LimitsConfig, context_hosts: Iterable[str] = ()) -> list[Quad]:
    """Fetch and parse an RDF document, and give it fresh blank nodes. The caller has checked that its host is allowed.

    Raises:
        RequestError: The document or one of its JSON-LD contexts can't be fetched or parsed, is redirected, takes too
            long, or exceeds `limits.body_bytes`. Or a context is not on one of `context_hosts`.
    """
    downloader = DocumentDownloader(context_hosts, limits)
    try:
        download = downloader.download(url, _ACCEPT_HEADER)
        format_ = rdf_format(download.content_type, url.rpartition(".")[2].partition("?")[0])
        data = transcode_document(apply_charset(download.data, format_, download.content_type), format_)
        data = downloader.inline_contexts(data, format_, url)
        with open_parser(data, format_, url, limits.nesting) as parser:
            quads = list(check_memory_during(parser))
    except DownloadFailed as error:
        raise RequestError(f"LOAD <{url:.200}> {error}", code="update_failed") from error
    except (SyntaxError, ValueError) as error:
        raise RequestError(f"LOAD <{url:.200}> failed: {describe_parse_error(error)}", code="update_failed") from error
    if not quads and is_plain_json(download.data, format_):
        raise RequestError(f"LOAD <{url:.200}> failed: {NO_RDF_IN_JSON}", code="update_failed")
    return quads
