"""Drafts the table `[entities]` for a history that was downloaded from Home Assistant.

The export has a row for each change of an entity, and no units. Thermostats and the like have further columns, so the
other rows are shorter than the header. The rows are grouped by entity, so the draft reads all of them.

An entity continues the history's series whose sensor and quantity its name has. A switch or a thermostat continues its
device's only series of states. If a meter's totals differ about a thousandfold, the line gets a `factor`, as a doubt.
"""

from __future__ import annotations

import csv
import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field
from decimal import Decimal
from pathlib import Path
from typing import Final, NamedTuple

from triplewire.broker.values.missing import parse_finite_number
from triplewire.broker.values.units import UNIT_IRI_BY_SYMBOL
from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.sources.csv_text import read_csv_lines
from triplewire.clients.historic.sources.local_files import list_local_files

from .corrections import DraftCorrections
from .draft_doubts import Answer, Doubt, DoubtMarker
from .draft_text import mark_guess, to_toml_string
from .live_series import LiveSeries, match_entities
from .mapping_file import find_format_by_suffix
from .missing_values import is_missing_value_marker

ENTITY_COLUMN: Final = "entity_id"
STATE_COLUMN: Final = "state"
TIME_COLUMN: Final = "last_changed"
COLUMNS: Final = (ENTITY_COLUMN, STATE_COLUMN, TIME_COLUMN)

_HEADER_REGEX: Final = re.compile(r'\ufeff?"?entity_id"?,"?state"?,"?last_changed"?(?:,.*)?\s*')
_DEFAULT_BASE: Final = "http://example.org/"
_MAX_LISTED_STATES: Final = 20
_ON_STATES: Final = frozenset(("on", "true", "open", "heat", "heating", "preheating", "home", "locked", "running"))
_OFF_STATES: Final = frozenset(("off", "false", "closed", "idle", "not_home", "unlocked", "stopped"))
# Whether a thermostat heats is its `hvac_action`. Its state is only the mode that is selected.
_ACTION_COLUMNS: Final = ("hvac_action", "action")
_METRIC_FACTOR: Final = 1000


class _Column(NamedTuple):
    entity: str
    name: str


@dataclass(slots=True)
class _Values:
    """A summary of one column's values for one entity."""

    texts: dict[str, None] = field(default_factory=dict)
    last_number: Decimal | None = None
    has_risen: bool = False
    has_fallen: bool = False

    def add(self, cell: str) -> None:
        number = parse_finite_number(cell)
        if number is None:
            if len(self.texts) <= _MAX_LISTED_STATES:
                self.texts[cell.lower()] = None
            return
        if self.last_number is not None:
            self.has_risen |= number > self.last_number
            self.has_fallen |= number < self.last_number
        self.last_number = number

    @property
    def has_numbers(self) -> bool:
        return self.last_number is not None


class EntityDraft(NamedTuple):
    """A drafted mapping as TOML text, and the entities that have numbers, and so may need a unit."""

    text: str
    numeric_entities: tuple[str, ...]


def is_home_assistant_export(path: Path, corrections: DraftCorrections) -> bool:
    """Return whether a file has the header of such an export, and the user has given its columns no other roles."""
    has_usual_roles = (
        corrections.kind != "register"
        and corrections.time_columns in ((), (TIME_COLUMN,))
        and corrections.sensor_columns in (None, (ENTITY_COLUMN,))
        and corrections.value_columns in (None, (STATE_COLUMN,))
        and not (corrections.quantity_columns or corrections.unit_columns or (corrections.header_line or 1) > 1)
        and not (corrections.time_format or corrections.sensor_per_column or corrections.ignored_columns)
    )
    files = list_local_files(str(path))
    if has_usual_roles and files:
        with suppress(SourceError), closing(read_csv_lines(files[0], "UTF-8")) as lines:
            return _HEADER_REGEX.fullmatch(next(lines, "")) is not None
    return False


def draft_entities(
    path: Path, corrections: DraftCorrections, live_series: Sequence[LiveSeries], marker: DoubtMarker
) -> EntityDraft:
    """Draft a mapping whose entities continue those of `live_series` that have similar names.

    Raises:
        SourceError: A file cannot be read, or has no values.
    """
    values_by_column = _read_values(path)
    if not values_by_column:
        raise SourceError(f"{path}: no entity has a value")
    matches = _match_columns(values_by_column, live_series)
    base = next((series.find_base() for series in matches.values()), _DEFAULT_BASE)
    lines = [f"base = {to_toml_string(base)}", "", "[source]", f"path = {to_toml_string(path.name)}"]
    if find_format_by_suffix(path.name) != "csv":
        lines.append('format = "csv"')
    lines += ["", "[time]", f'column = "{TIME_COLUMN}"']
    if corrections.zone:
        lines.append(f"zone = {to_toml_string(corrections.zone)}")
    doubt = "" if matches else "each sensor and property is taken from its entity's name"
    lines += ["", "[entities]", mark_guess(f'column = "{ENTITY_COLUMN}"', doubt), f'value = "{STATE_COLUMN}"', ""]
    lines.append("[entities.names]  # remove a line to leave its entity out")
    columns_by_entity: defaultdict[str, dict[_Column, _Values]] = defaultdict(dict)
    for column, values in values_by_column.items():
        columns_by_entity[column.entity][column] = values
    for entity, columns in columns_by_entity.items():
        unit = corrections.series_units.get(entity) or corrections.units.get(STATE_COLUMN, "")
        lines.append(_draft_line(entity, columns, matches, base, unit, marker=marker))
    numeric_entities = tuple(
        column.entity
        for column, values in values_by_column.items()
        if column.name == STATE_COLUMN and values.has_numbers
    )
    return EntityDraft("\n".join(lines) + "\n", numeric_entities)


def _read_values(path: Path) -> dict[_Column, _Values]:
    values_by_column: defaultdict[_Column, _Values] = defaultdict(_Values)
    for file in list_local_files(str(path)):
        rows = csv.reader(read_csv_lines(file, "UTF-8"))
        try:
            header = next(rows, [])
            for row in rows:
                for name, cell in zip(header[1:], row[1:], strict=False):
                    if name != TIME_COLUMN and row[0].strip() and not _is_gap(cell.strip()):
                        values_by_column[_Column(row[0].strip(), name)].add(cell.strip())
        except csv.Error as error:
            raise SourceError(f"{file}:{rows.line_num}: {error}") from error
    return dict(sorted(values_by_column.items(), key=lambda item: item[0].entity))


def _is_gap(cell: str) -> bool:
    return cell != "none" and is_missing_value_marker(cell)


def _match_columns(
    values_by_column: Mapping[_Column, _Values], live_series: Sequence[LiveSeries]
) -> dict[_Column, LiveSeries]:
    names = {}
    for column, values in values_by_column.items():
        name = column.entity.partition(".")[2]
        has_action = any(_Column(column.entity, action) in values_by_column for action in _ACTION_COLUMNS)
        if column.name in _ACTION_COLUMNS or (column.name == STATE_COLUMN and not has_action):
            names[column] = (name, values.has_numbers)
        elif column.name == "temperature":  # not the measured one
            names[column] = (f"{name}_setpoint", values.has_numbers)
        elif column.name != STATE_COLUMN:
            names[column] = (f"{name}_{column.name.removeprefix('current_')}", values.has_numbers)
    return match_entities(names, live_series)


def _draft_line(
    entity: str,
    columns: Mapping[_Column, _Values],
    matches: Mapping[_Column, LiveSeries],
    base: str,
    unit: str,
    *,
    marker: DoubtMarker,
) -> str:
    """Draft the line of an entity, with a table for each of its columns."""
    tables = []
    doubts: list[str] = []
    factor_doubt = None
    for column, values in columns.items():
        series = matches.get(column)
        sensor, property_ = _split_name(column) if series is None else series.format_names(base)
        if series is None and matches:
            doubts.append("a new series, because none in the history has a similar name")
            property_ = "setpoint" if column.name == "temperature" else property_  # not the measured temperature
        settings = {"sensor": to_toml_string(sensor), "property": to_toml_string(property_)}
        if column.name != STATE_COLUMN:
            settings["value"] = to_toml_string(column.name)
        if values.has_numbers:
            settings |= _draft_unit(values, series, unit if column.name == STATE_COLUMN else "", doubts)
            if series is not None and "factor" in settings:
                factor_doubt = _doubt_factor(entity, values, series, Decimal(settings["factor"]))
        else:
            settings |= _draft_states(values, series, property_, doubts)
        tables.append(f"{{ {', '.join(f'{key} = {text}' for key, text in settings.items())} }}")
    text = tables[0] if len(tables) == 1 else f"[{', '.join(tables)}]"
    line = f"{to_toml_string(entity)} = {text}"
    return marker.mark(line, factor_doubt) if factor_doubt else mark_guess(line, "; ".join(dict.fromkeys(doubts)))


def _doubt_factor(entity: str, values: _Values, series: LiveSeries, factor: Decimal) -> Doubt:
    assert values.last_number is not None
    question = f"the export states no units, and the history has {series.last_value}, so {values.last_number} can be"
    answers = (
        Answer(f"{(values.last_number * factor).normalize():f}, with `factor`", {}),
        Answer("the same without it", {}),
    )
    return Doubt(f"factor of {entity}", question, answers)


def _split_name(column: _Column) -> tuple[str, str]:
    """Guess the sensor and the property of an entity such as `sensor.cellar_temperature` or `switch.lamp`."""
    domain, _, name = column.entity.partition(".")
    if column.name != STATE_COLUMN:
        return name or domain, column.name
    sensor, _, property_ = name.rpartition("_")
    if domain.endswith("sensor") and sensor and property_.isalpha():
        return sensor, property_
    # A light and a switch can have the same name.
    return name or domain, STATE_COLUMN if domain == "sensor" or not name else domain


def _draft_unit(values: _Values, series: LiveSeries | None, chosen_unit: str, doubts: list[str]) -> dict[str, str]:
    if chosen_unit or series is None:
        return {"unit": to_toml_string(chosen_unit)} if chosen_unit else {}
    settings = {}
    if series.unit in UNIT_IRI_BY_SYMBOL:
        settings["unit"] = to_toml_string(series.unit)
    if factor := _guess_factor(values, series):
        settings["factor"] = factor
    elif series.unit:
        doubts.append(f"the export is in {series.unit!r} too")
    return settings


def _guess_factor(values: _Values, series: LiveSeries) -> str:
    """Return the factor between the totals of a meter in the export and in the history, if it is about 1,000."""
    live_number = parse_finite_number(series.last_value)
    if values.has_fallen or not values.has_risen or not values.last_number or not live_number:
        return ""
    for factor in (Decimal(_METRIC_FACTOR), 1 / Decimal(_METRIC_FACTOR)):
        if Decimal("0.1") < live_number / (values.last_number * factor) < 10:
            return str(factor)
    return ""


def _draft_states(values: _Values, series: LiveSeries | None, property_: str, doubts: list[str]) -> dict[str, str]:
    on = [state for state in values.texts if state in _ON_STATES]
    off = [state for state in values.texts if state in _OFF_STATES]
    has_live_texts = series is not None and series.last_value not in ("true", "false")
    if len(on) + len(off) < len(values.texts) or has_live_texts:
        doubts.append("the states stay texts; to total them, write `on` and `off` here and in the input")
        return {"datatype": '"string"', "nulls": '["unavailable", "unknown"]'}
    on, off = on or ["on"], off or ["off"]
    if property_ == "contact":
        doubts.append("as in Zigbee2MQTT, a contact is true if it is closed, for which Home Assistant has off")
        on, off = off, on
    return {"on": _format_states(on), "off": _format_states(off)}


def _format_states(states: Sequence[str]) -> str:
    texts = ", ".join(map(to_toml_string, sorted(states)))
    return texts if len(states) == 1 else f"[{texts}]"
