"""Compares the keys of a backfill with those of its history, to notice a mapping that names the sensors differently."""

from __future__ import annotations

import re
from collections.abc import Iterator
from itertools import chain, groupby, islice
from typing import Final, NamedTuple
from urllib.parse import unquote

from triplewire.broker.values.ids import PADDING
from triplewire.broker.wire.media import TSV_RESULTS_FORMAT
from triplewire.clients.historic.register import IN_REGISTER
from triplewire.clients.historic.short_mapping.live_series import LiveSeries
from triplewire.clients.protocol.histories import History
from triplewire.clients.sparql import SparqlClient

# Without an end, a read of the last points would leave out keys that only have forecasts.
_END_OF_TIME: Final = "9999-01-01"
_SENSORS_PER_QUERY: Final = 500


class KeyExamples(NamedTuple):
    """A key of a backfill and a key of a history, each as terms in N-Triples."""

    backfill_key: str
    history_key: str


def find_disjoint_keys(client: SparqlClient, history_name: str, lines: Iterator[bytes]) -> KeyExamples | None:
    """Return one key of a backfill and one of a history if both have keys but share none, and otherwise None.

    `lines` are the backfill's rows in TSV.

    Raises:
        ClientError: The history cannot be read.
    """
    keys = map(get_key, lines)
    first_key = next(keys, None)
    if first_key is None:
        return None
    # Usually the history has the backfill's first key. Then the other keys of both need not be read.
    first_term = first_key.partition(b"\t")[0].decode()
    if first_term.startswith("<") and first_key in read_keys(client, history_name, first_term[1:-1]):
        return None
    history_keys = read_keys(client, history_name)
    history_example = next(history_keys, None)
    if history_example is None or not {first_key, *keys}.isdisjoint(chain([history_example], history_keys)):
        return None
    return KeyExamples(_format_key(first_key), _format_key(history_example))


def has_known_sensor(client: SparqlClient, history: History, lines: Iterator[bytes]) -> bool:
    """Check whether a backfill has only known quantities, and a sensor that is registered or in the history.

    Its mapping then names things as the broker does, even if all its series are new. A quantity is known if an input
    names it, or the history has it. `lines` are the backfill's rows in TSV.

    Raises:
        ClientError: The history or the dataset cannot be read.
    """
    terms = _collect_terms(history, map(get_key, lines))
    known_terms = _collect_terms(history, read_keys(client, history.name))
    quantities = {f"<{iri}>" for iri in history.quantities}.union(known_terms.get("property", ()))
    if not quantities.issuperset(terms.get("property", ())):
        return False
    sensors = terms.get("sensor", set())
    if not sensors.isdisjoint(known_terms.get("sensor", ())):
        return True
    pattern = f"?sensor <{IN_REGISTER}> ?register"
    iris = (sensor for sensor in sorted(sensors) if sensor.startswith("<"))
    while values := " ".join(islice(iris, _SENSORS_PER_QUERY)):
        if client.ask(f"ASK {{ VALUES ?sensor {{ {values} }} {{ {pattern} }} UNION {{ GRAPH ?g {{ {pattern} }} }} }}"):
            return True
    return False


def _collect_terms(history: History, keys: Iterator[bytes]) -> dict[str, set[str]]:
    """Return the terms that some keys have for each variable."""
    terms: dict[str, set[str]] = {variable: set() for variable in history.key}
    for key, _ in groupby(keys):
        for variable, term in zip(history.key, key.decode().split("\t"), strict=True):
            terms[variable].add(term)
    return terms


def find_differently_padded_keys(client: SparqlClient, history_name: str, lines: Iterator[bytes]) -> KeyExamples | None:
    """Return a key of a backfill and another of a history that differ only in the padding of an ID, or else None.

    Raises:
        ClientError: The history cannot be read.
    """
    history_keys = set(read_keys(client, history_name))
    history_key_by_trimmed = {_trim_ids(key): key for key in history_keys}
    for key, _ in groupby(map(get_key, lines)) if history_keys else ():
        if key not in history_keys and (history_key := history_key_by_trimmed.get(_trim_ids(key))):
            return KeyExamples(_format_key(key), _format_key(history_key))
    return None


def _trim_ids(key: bytes) -> tuple[str, ...]:
    return tuple(unquote(part).strip(PADDING) for part in re.split(r"[/#:<>]", key.decode()))


def read_live_series(client: SparqlClient, history: History) -> list[LiveSeries]:
    """Return the series of a history whose key is a sensor and a property. For another key, return none.

    Raises:
        ClientError: The history cannot be read.
    """
    if history.key != ("sensor", "property"):
        return []
    all_series = []
    for line in _read_last_points(client, history.name):
        sensor, property_, _, value = line.decode().split("\t")
        if sensor.startswith("<") and property_.startswith("<") and value:
            text = value[1 : value.rindex('"')] if value.startswith('"') else value
            all_series.append(LiveSeries(sensor[1:-1], property_[1:-1], text, history.units.get(property_[1:-1], "")))
    return all_series


def read_keys(client: SparqlClient, history_name: str, key: object = None) -> Iterator[bytes]:
    """Yield all keys of a history, or those that `key` selects as in `SparqlClient.points`."""
    return map(get_key, _read_last_points(client, history_name, key))


def _read_last_points(client: SparqlClient, history_name: str, key: object = None) -> Iterator[bytes]:
    pages = client.download_points(
        history_name,
        TSV_RESULTS_FORMAT.media_type,
        key=key,
        last=1,
        end=_END_OF_TIME,
        on_missing=lambda _: None,
    )
    for page in pages:
        yield from page.splitlines()[1:]


def get_key(line: bytes) -> bytes:
    """Return a row without its last two columns, which are the time and the value."""
    return line.rsplit(b"\t", 2)[0]


def _format_key(key: bytes) -> str:
    return key.decode().replace("\t", " ")
