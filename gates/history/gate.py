"""`GET /history`, which lists the histories, and `GET /history/NAME`, which reads one as SPARQL results."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial

from pyoxigraph import QueryResultsFormat

from triplewire.broker.config import LimitsConfig, SchedulerConfig
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import UnsupportedMediaType
from triplewire.broker.history.history import History
from triplewire.broker.history.read.groups import KeyTable
from triplewire.broker.history.read.listing import describe_history
from triplewire.broker.history.read.pages import PageReader
from triplewire.broker.history.read.reading import KeyTerm, ReadDeadline, Selection, open_snapshot
from triplewire.broker.model import Query
from triplewire.broker.runtime.text_files import BOM
from triplewire.broker.wire.media import ResponseFormat
from triplewire.broker.wire.serializers import convert_tsv_results
from triplewire.gates.anonymous import refuse_anonymous_remote_access
from triplewire.gates.http.parameters import UrlParameters
from triplewire.gates.http.request import FORM_MEDIA_TYPE, HttpRequest
from triplewire.gates.http.response import (
    CURSOR_HEADER,
    JSON_CONTENT_TYPE,
    MISSING_PERIODS_HEADER,
    NEXT_PAGE_HEADER,
    HttpResponse,
    UnencodedHttpReply,
    build_warning_headers,
)
from triplewire.gates.sparql.query import await_unless_disconnected

from .edit_requests import list_key_parameters
from .keys_query import evaluate_keys_query
from .parameters import choose_format, format_page_start, format_periods, parse_key_terms, parse_selection
from .paths import read_history_name
from .read_threads import ReadThreads

_NO_STORE_HEADER = ("Cache-Control", "no-store")
_READ_PARAMETERS = (
    *("keys", "combine", "from", "to", "last", "at", "every", "align", "closed", "aggregates", "fill", "max_hold"),
    *("restarts", "timezone", "order", "format", "limit", "page", "after"),
)


class HistoryGate:
    """The HTTP handler of /history and the paths below it. It reads on threads of its own, so call `close`."""

    def __init__(
        self,
        get_histories: Callable[[], Mapping[str, History]],
        get_scheduler: Callable[[], Scheduler],
        scheduler: SchedulerConfig,
        limits: LimitsConfig,
    ) -> None:
        self._get_histories = get_histories
        self._get_scheduler = get_scheduler
        self._threads = ReadThreads(scheduler, limits)

    async def serve(self, request: HttpRequest, response: HttpResponse) -> None:
        """Respond with the list of histories, or with the selected rows of one.

        Raises:
            BrokerError: The request is invalid or exceeds a limit, or the file cannot be read.
        """
        rights = request.client_access.rights
        histories = {name: each for name, each in self._get_histories().items() if each.is_readable_with(rights)}
        name = read_history_name(request, histories)
        parameters = await _read_parameters(request)
        with request.reserve_client_quota("queries"):
            if name is None:
                parameters.refuse_unknown("key")
                terms = parse_key_terms("key", parameters.get_all("key"))
                reading = self._threads.run(partial(_list_histories, histories.values(), terms))
            else:
                reading = self._read_history(histories[name], parameters, request)
            await response.send(*await await_unless_disconnected(request, reading))

    async def _read_history(
        self, history: History, parameters: UrlParameters, request: HttpRequest
    ) -> UnencodedHttpReply:
        definition = history.definition
        parameters.refuse_unknown(*list_key_parameters(history), *_READ_PARAMETERS)
        selection = parse_selection(parameters, definition.key_variables, definition.max_hold_us, definition.restarts)
        format_ = choose_format(parameters, request.header("accept"))
        keys_tsv = None
        if (sparql := parameters.get_single("keys")) is not None:
            scheduler = self._get_scheduler()
            await refuse_anonymous_remote_access(sparql, request.client_access, scheduler.sparql_config)
            query = Query(sparql.removeprefix(BOM), (), (), request.client_access.rights.readable_graphs)
            keys_tsv = await evaluate_keys_query(scheduler, query)
        return await self._threads.run(partial(_read_rows, history, selection, keys_tsv, format_))

    def close(self) -> None:
        """Cancel the reads in progress, and wait for the threads."""
        self._threads.close()


async def _read_parameters(request: HttpRequest) -> UrlParameters:
    """Return the parameters in the URL, and for a POST also those in its form."""
    parameters = request.url_parameters()
    if request.method != "POST":
        return parameters
    if request.media_type != FORM_MEDIA_TYPE:
        raise UnsupportedMediaType(f"the parameters of a read must be sent as {FORM_MEDIA_TYPE}")
    return parameters + await request.read_form()


def _list_histories(
    histories: Iterable[History], terms: Sequence[KeyTerm], deadline: ReadDeadline
) -> UnencodedHttpReply:
    descriptions = [describe_history(history, terms, deadline) for history in histories]
    body = json.dumps({"histories": list(filter(None, descriptions))}, ensure_ascii=False).encode()
    return UnencodedHttpReply(200, JSON_CONTENT_TYPE, body, [_NO_STORE_HEADER])


def _read_rows(
    history: History, selection: Selection, keys_tsv: bytes | None, format_: ResponseFormat, deadline: ReadDeadline
) -> UnencodedHttpReply:
    key_table = None if keys_tsv is None else KeyTable(keys_tsv, history.definition, selection.aggregates)
    with open_snapshot(history, deadline) as snapshot:
        page = PageReader(history, snapshot, selection, key_table).read()
    headers = [("Vary", "Accept"), _NO_STORE_HEADER, (CURSOR_HEADER, page.cursor), *build_warning_headers(page.warning)]
    if page.next_page_start is not None:
        headers.append((NEXT_PAGE_HEADER, format_page_start(page.next_page_start)))
    if page.missing_periods:
        headers.append((MISSING_PERIODS_HEADER, format_periods(page.missing_periods)))
    assert isinstance(format_.oxigraph_format, QueryResultsFormat)
    body = convert_tsv_results(page.tsv.encode(), format_.oxigraph_format)  # so it looks like the results of a query
    return UnencodedHttpReply(200, format_.content_type, body, headers)
