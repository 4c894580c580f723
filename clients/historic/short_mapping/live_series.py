"""Finds the series of a history that the entities of an export continue, by comparing the words of their names."""

from __future__ import annotations

import re
import unicodedata
from collections import defaultdict
from collections.abc import Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, TypeVar
from urllib.parse import unquote

from triplewire.broker.values.iri_encoding import encode_iri_component
from triplewire.broker.values.missing import parse_finite_number

_EntityT = TypeVar("_EntityT", bound=Hashable)

# These entities count from a recent time, unlike the total that has their other words.
_PERIOD_WORDS: Final = frozenset(("today", "yesterday", "daily", "weekly", "monthly", "returned", "factor"))


@dataclass(frozen=True, slots=True)
class LiveSeries:
    """A key of a history as two IRIs, with the text of its last value, and the unit that the inputs state."""

    sensor: str
    property: str
    last_value: str
    unit: str = ""

    def find_base(self) -> str:
        """Return the base from which an input has built the IRIs, which is the start of the property's IRI."""
        return re.sub(r"[^/#:]*$", "", self.property)

    def format_names(self, base: str) -> tuple[str, str]:
        """Return the sensor and the property as `[entities.names]` takes them in a mapping with `base`."""
        return _format_name(self.sensor, f"{base}sensor/"), _format_name(self.property, base)

    def split_names(self) -> tuple[tuple[str, ...], tuple[str, ...]]:
        """Return the words of the sensor's ID and of the property's name."""
        base = self.find_base()
        sensor = self.sensor.removeprefix(f"{base}sensor/")
        return _split_words(unquote(sensor)), _split_words(unquote(self.property.removeprefix(base)))


def match_entities(
    entities: Mapping[_EntityT, tuple[str, bool]], live_series: Sequence[LiveSeries]
) -> dict[_EntityT, LiveSeries]:
    """Return the series of each entity that has one, given the entity's name and whether it has numbers.

    A name must start with the sensor's ID. If an entity fits two series equally well, or two entities fit one series,
    none is chosen, because a wrong match would mix readings.
    """
    series_by_sensor: defaultdict[tuple[str, ...], list[LiveSeries]] = defaultdict(list)
    for series in live_series:
        series_by_sensor[series.split_names()[0]].append(series)
    candidates_by_series: defaultdict[LiveSeries, list[tuple[int, _EntityT]]] = defaultdict(list)
    for entity, (name, has_numbers) in entities.items():
        if best := _find_single_best(list(_rate_series(_split_words(name), series_by_sensor, has_numbers=has_numbers))):
            candidates_by_series[best[1]].append((best[0], entity))
    return {
        winner[1]: series
        for series, candidates in candidates_by_series.items()
        if (winner := _find_single_best(candidates))
    }


def _rate_series(
    words: tuple[str, ...], series_by_sensor: Mapping[tuple[str, ...], list[LiveSeries]], *, has_numbers: bool
) -> Iterator[tuple[int, LiveSeries]]:
    """Yield the series that fit a name, each with the number of words that it leaves unexplained."""
    length = next((length for length in range(len(words), 0, -1) if words[:length] in series_by_sensor), 0)
    rest = set(words[length:])
    for series in series_by_sensor[words[:length]] if length else ():
        if has_numbers != (parse_finite_number(series.last_value) is not None):
            continue
        property_words = set(series.split_names()[1])
        if property_words <= rest and _PERIOD_WORDS.isdisjoint(rest - property_words):
            yield len(rest - property_words), series
        elif not rest and not has_numbers:  # a switch or a thermostat has the name of its device
            yield len(property_words), series


def _find_single_best(candidates: Sequence[tuple[int, _EntityT]]) -> tuple[int, _EntityT] | None:
    lowest = min((rating for rating, _ in candidates), default=0)
    best = [candidate for candidate in candidates if candidate[0] == lowest]
    return best[0] if len(best) == 1 else None


def _split_words(name: str) -> tuple[str, ...]:
    """Split a name as Home Assistant does for the ID of an entity, which has no capitals and no accents."""
    plain_name = "".join(each for each in unicodedata.normalize("NFKD", name) if not unicodedata.combining(each))
    return tuple(re.findall(r"[^\W_]+", plain_name.casefold()))


def _format_name(iri: str, start: str) -> str:
    name = unquote(iri.removeprefix(start))
    return name if start + encode_iri_component(name) == iri and not name.startswith("<") else f"<{iri}>"
