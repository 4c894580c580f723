"""The client side of `GET /history`, as flows (see `flows.py`): the list of histories, and their points in pages."""

from __future__ import annotations

import inspect
import json
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from datetime import date, datetime, timedelta, timezone, tzinfo
from typing import Any, NamedTuple, TypeAlias, TypedDict
from urllib.parse import urlencode, urljoin
from zoneinfo import ZoneInfo

from pyoxigraph import Literal, NamedNode, Triple

from triplewire.broker.errors import BrokerMisbehaved, HistoryIncomplete
from triplewire.broker.model import Bindings
from triplewire.broker.model import Row as Terms
from triplewire.broker.wire.media import JSON_RESULTS_FORMAT, bare_media_type
from triplewire.jsap.forced_bindings import format_similar_or_all_names_hint
from triplewire.jsap.lexical import to_lexical_form
from triplewire.jsap.terms import ForcedBinding, format_term
from triplewire.jsap.values import Iri, Text, convert_rdflib_or_numpy_value

from .flows import HttpFlow, HttpReply, HttpRequestAction, HttpRequestFlows, parse_query_response

Time: TypeAlias = datetime | date | str
Parameters: TypeAlias = tuple[tuple[str, str], ...]

# Parsing a page of JSON holds up the event loop, so those pages are smaller than the ones that are passed on unparsed.
ROWS_PER_PARSED_PAGE = 5_000
ROWS_PER_DOWNLOADED_PAGE = 50_000
_NAME_PATTERN = re.compile(r"[\w-]+")
# A request without a key would select all keys.
_UNUSED_KEY = NamedNode("urn:triplewire:empty-list")
_PARAMETER_BY_OPTION = {
    "start": "from",
    "end": "to",
    "last": "last",
    "at": "at",
    "every": "every",
    "max_hold": "max_hold",
}
_OPEN_END = ".."


class Period(NamedTuple):
    """A period of time. `start` is None if it has no beginning, and `end` is None if it still lasts."""

    start: datetime | None
    end: datetime | None

    def __str__(self) -> str:
        return "/".join(_OPEN_END if time is None else to_lexical_form(time, None)[0] for time in self)


@dataclass(frozen=True, slots=True)
class History:
    """The description of a history that a broker records.

    Attributes:
        name: The name to read its points with.
        query: The query whose rows are recorded.
        key: The variables that identify a series of points.
        key_columns: For each of those variables, the name of its column in the points.
        value: The variable that holds the value.
        first: The time of the oldest point, or None if there are no points.
        last: The time of the newest point, or None.
        missing: The periods whose points this broker lacks.
        units: The unit that the history's inputs state for each quantity, by the IRI of its property.
        quantities: The IRIs of the properties that the history's inputs name.
    """

    name: str
    query: str
    key: tuple[str, ...]
    key_columns: tuple[str, ...]
    value: str
    first: datetime | None
    last: datetime | None
    missing: tuple[Period, ...]
    units: Mapping[str, str] = field(default_factory=dict, hash=False)
    quantities: tuple[str, ...] = ()


class PointOptions(TypedDict, total=False):
    """The keyword arguments that select points. `SparqlClient.points` describes them."""

    key: object
    start: Time | None
    end: Time | None
    last: int | None
    at: Time | None
    every: timedelta | str | None
    timezone: tzinfo | str | None
    align: str | None
    closed: str | None
    aggregates: Iterable[str] | str | None
    fill: str | None
    max_hold: timedelta | str | None
    restarts: bool | str | None
    keys: str | None
    combine: str | None
    order: str | None
    on_missing: Callable[[list[Period]], object] | None


def list_histories(requests: HttpRequestFlows, query_url: str) -> HttpFlow[list[History]]:
    """Fetch the descriptions of the histories that the client may read."""
    call = HttpRequestAction("GET", locate_histories(query_url), is_safe_to_retry=True)
    reply = yield from requests.request_or_raise(call, "application/json")
    try:
        return [_decode_history(member) for member in json.loads(reply.body)["histories"]]
    except (ValueError, LookupError, TypeError) as error:
        raise BrokerMisbehaved(f"the response of {call.url} is not a list of histories") from error


def read_points(requests: HttpRequestFlows, query_url: str, name: str, options: PointOptions) -> HttpFlow[Bindings]:
    """Fetch all pages of the selected points, and return their rows."""
    pager = PointPager(requests, query_url, name, options, JSON_RESULTS_FORMAT.media_type, ROWS_PER_PARSED_PAGE)
    columns: tuple[str, ...] = ()
    rows: list[Terms] = []
    while pager.has_next_page:
        page = parse_query_response((yield from pager.fetch_next_page()))
        assert isinstance(page, Bindings), "the pager has checked the media type"
        columns = page.vars
        rows += page.rows
    return Bindings(columns, tuple(rows))


class PointPager:
    """The state of one read of a history, which takes a request for each page.

    Raises:
        TypeError: An option is unknown, or `on_missing` is a coroutine function.
        ValueError: `name` cannot be the name of a history.
    """

    def __init__(  # noqa: PLR0917
        self,
        requests: HttpRequestFlows,
        query_url: str,
        name: str,
        options: PointOptions,
        media_type: str,
        rows_per_page: int,
    ) -> None:
        known_options = tuple(PointOptions.__annotations__)
        for option in options:
            if option not in known_options:
                raise TypeError(f"unknown argument {option!r}{format_similar_or_all_names_hint(option, known_options)}")
        if inspect.iscoroutinefunction(options.get("on_missing")):
            raise TypeError("on_missing is not awaited, so it must be a plain function")
        self.has_next_page = True
        self._requests = requests
        self._url = locate_history(query_url, name)
        self._name = name
        self._on_missing = options.get("on_missing")
        self._media_type = media_type
        self._parameters = (
            *format_keys(options.get("key")),
            *format_time_options(options),
            *_format_aggregation_options(options),
        )
        if options.get("combine") is None and options.get("order") != "time":  # those rows come in one response
            self._parameters += (("limit", str(rows_per_page)),)
        self._page_parameter: Parameters = ()
        self._reported_periods: set[Period] = set()

    def fetch_next_page(self) -> HttpFlow[HttpReply]:
        """Fetch a page, which is a complete document of SPARQL results.

        Raises:
            HistoryIncomplete: The broker lacks a period, and there is no `on_missing`.
        """
        call = build_points_request(self._url, self._parameters + self._page_parameter)
        reply = yield from self._requests.request_or_raise(call, self._media_type)
        if (media_type := bare_media_type(reply.headers.get("content-type"))) != bare_media_type(self._media_type):
            raise BrokerMisbehaved(f"the response of {self._url} is {media_type or 'untyped'}, not {self._media_type}")
        self._report_missing_periods(reply.headers.get("triplewire-missing", ""))
        if token := reply.headers.get("triplewire-next-page"):
            self._page_parameter = (("page", token),)
        self.has_next_page = bool(token)
        return reply

    def _report_missing_periods(self, header: str) -> None:
        """Report the periods in a `Triplewire-Missing` header that no earlier page has named."""
        try:
            periods = [_parse_period(*text.strip().split("/")) for text in header.split(",") if text]
        except (ValueError, TypeError) as error:
            raise BrokerMisbehaved(f"the header Triplewire-Missing is invalid: {header:.200}") from error
        if new_periods := [period for period in periods if period not in self._reported_periods]:
            if self._on_missing is None:
                raise HistoryIncomplete(self._name, new_periods)
            self._reported_periods.update(new_periods)
            self._on_missing(new_periods)


def locate_history(query_url: str, name: str) -> str:
    """Return the URL of a history. Raise `ValueError` if `name` cannot be the name of one."""
    if not _NAME_PATTERN.fullmatch(name):
        raise ValueError(f"the name of a history has only letters, digits, _ and -, unlike {name!r:.100}")
    return f"{locate_histories(query_url)}/{name}"


def build_points_request(history_url: str, parameters: Parameters) -> HttpRequestAction:
    """Build the request for points. With `keys`, it is a form, because a query can be too long for a URL."""
    if "keys" not in dict(parameters):
        return HttpRequestAction("GET", history_url, parameters, is_safe_to_retry=True)
    headers = {"content-type": "application/x-www-form-urlencoded"}
    body = urlencode(parameters).encode()
    return HttpRequestAction("POST", f"{history_url}/query", (), headers, body, is_safe_to_retry=True)


def locate_histories(query_url: str) -> str:
    """Return the URL of a broker's list of histories, given that of its query endpoint."""
    return urljoin(query_url, "history")


def format_time_options(options: Mapping[str, object]) -> Iterator[tuple[str, str]]:
    """Yield the URL parameters for the options that select times."""
    for option, parameter in _PARAMETER_BY_OPTION.items():
        if (value := convert_rdflib_or_numpy_value(options.get(option))) is not None:
            yield parameter, value if isinstance(value, str) else to_lexical_form(value, None)[0]
    if (zone := options.get("timezone")) is not None:
        yield "timezone", _format_zone(zone)


def _format_aggregation_options(options: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    if (aggregates := options.get("aggregates")) is not None:
        yield "aggregates", aggregates if isinstance(aggregates, str) else ",".join(aggregates)
    if (restarts := options.get("restarts")) is not None:
        yield "restarts", str(restarts).lower()
    for name in ("align", "closed", "fill", "keys", "combine", "order"):
        if options.get(name) is not None:
            yield name, options[name]


def _format_zone(zone: object) -> str:
    """Write a zone as its offset if that never changes, because such a zone can have any name or none."""
    offset = zone.utcoffset(None) if isinstance(zone, tzinfo) and not isinstance(zone, ZoneInfo) else None
    if offset is None:
        return str(zone)
    return str(timezone(offset)).removeprefix("UTC") or "UTC"


def format_keys(selection: object) -> Iterator[tuple[str, str]]:
    """Yield the URL parameters for a key, a list of keys, or a mapping from variables to either."""
    if selection is None:
        return
    keys_by_parameter = {"key": selection}
    if isinstance(selection, Mapping):
        keys_by_parameter = {f"key_{variable}": keys for variable, keys in selection.items()}
    for parameter, keys in keys_by_parameter.items():
        key_list = list(keys) if isinstance(keys, Iterable) and not isinstance(keys, str | bytes | Triple) else [keys]
        for key in key_list or [_UNUSED_KEY]:
            yield parameter, _format_key(key)


def _format_key(key: object) -> str:
    """Write a plain string as bare text, which matches an IRI or a literal, and any other value as N-Triples."""
    key = convert_rdflib_or_numpy_value(key)
    if isinstance(key, str) and not isinstance(key, Iri | Text):
        return key if key and not key.startswith(("<", '"')) else str(Literal(key))
    return format_term(key, ForcedBinding(), {}, "key")


def _decode_history(member: Any) -> History:
    return History(
        name=member["name"],
        query=member["query"],
        key=tuple(member["key"]),
        key_columns=tuple(member["key_columns"]),
        value=member["value"],
        first=_parse_time(member["first"]),
        last=_parse_time(member["last"]),
        missing=tuple(_parse_period(period["from"], period["to"]) for period in member["missing"]),
        units=dict(member.get("units", {})),
        quantities=tuple(member.get("quantities", ())),
    )


def _parse_period(start: str | None, end: str | None) -> Period:
    return Period(_parse_time(start), _parse_time(end))


def _parse_time(text: str | None) -> datetime | None:
    return None if text is None or text == _OPEN_END else datetime.fromisoformat(text)
