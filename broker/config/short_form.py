"""The defaults and checks of an input's short form, which has `sensor` and `values` in place of an update."""

from __future__ import annotations

import math
from dataclasses import replace
from typing import Any

from pyoxigraph import NamedNode

from triplewire.broker.errors import ConfigError, InvalidSetting
from triplewire.broker.values.iri_encoding import encode_iri_component
from triplewire.broker.values.namespaces import HISTORY
from triplewire.broker.values.reading_vocabulary import build_vocabulary
from triplewire.broker.values.units import is_same_unit

from .connectors import SHORT_FORM_FIELDS, InputConfig
from .history import HistoryConfig
from .problems import ProblemCollector
from .schema import get_setting_name
from .sections import Config

HISTORY_KEY = ("sensor", "property")

_DEFAULT_BASE = "http://example.org/"
_FIXED_PREFIXES = {"gsp": "http://www.opengis.net/ont/geosparql#", "h": HISTORY, "tw": "urn:triplewire:"}
_LONG_FORM_SETTINGS = ("update", "jsap", "id", "bindings", "types", "newest_by", "before", "must_change")
_HISTORY_QUERY = (
    "SELECT ?sensor ?property ?value ?time "
    "{{ ?sensor <{ex.reading}> ?reading . "
    "?reading <{ex.property}> ?property ; <{ex.value}> ?value ; <{ex.time}> ?time }}"
)


def get_base(input_: InputConfig, config: Config) -> str:
    """Return the IRI with which an input's sensors, properties and vocabulary start."""
    return input_.base or config.sparql.prefixes.get("ex", _DEFAULT_BASE)


def add_input_prefixes(table: dict[str, Any]) -> dict[str, Any]:
    """Return unvalidated settings with the prefixes for sensors, if an input takes its base from the prefix `ex`.

    A declared prefix takes precedence. An invalid input counts too, so that its mistake does not also make each query
    with these prefixes invalid.
    """
    inputs = table.get("inputs")
    sparql = table.get("sparql", {})
    if not isinstance(inputs, dict) or not isinstance(sparql, dict):
        return table
    declared = sparql.get("prefixes", {})
    if not isinstance(declared, dict) or not any(map(_takes_base_from_prefix, inputs.values())):
        return table
    base = declared.get("ex", _DEFAULT_BASE)
    prefixes = {"ex": base, "sensor": f"{base}sensor/", **_FIXED_PREFIXES, **declared}
    return table | {"sparql": sparql | {"prefixes": prefixes}}


def _takes_base_from_prefix(section: object) -> bool:
    return (
        isinstance(section, dict) and bool(section.get("sensor") or section.get("values")) and not section.get("base")
    )


def check_bases_are_kept(in_force: Config, loaded: Config) -> None:
    """Raise `InvalidSetting` if a reload would leave an input at its old base, and move its history to a new one."""
    for name, input_ in loaded.inputs.items():
        if input_.history and get_base(input_, in_force) != get_base(input_, loaded):
            raise InvalidSetting("sparql.prefixes.ex", f"is the base of inputs.{name}, so a change needs a restart")


def add_input_histories(config: Config) -> Config:
    """Return settings in which each history that an input names has the defaults for that input's readings."""
    histories = dict(config.history)
    for input_ in config.inputs.values():
        if not input_.history:
            continue
        history = histories.get(input_.history, HistoryConfig())
        histories[input_.history] = replace(
            history,
            query=history.query or _HISTORY_QUERY.format(ex=build_vocabulary(get_base(input_, config))),
            key=history.key or HISTORY_KEY,
            value=history.value or "value",
            time=history.time or "time",
        )
    return replace(config, history=histories)


def _list_input_histories(config: Config) -> list[str]:
    return list(dict.fromkeys(input_.history for input_ in config.inputs.values() if input_.history))


def _find_recorded_base(history_name: str, config: Config) -> str | None:
    """Return the base of which a history records all readings. Return None if it has a query of its own."""
    query = config.history.get(history_name, HistoryConfig()).query
    for input_ in config.inputs.values():
        if input_.history == history_name:
            base = get_base(input_, config)
            return base if query in {"", _HISTORY_QUERY.format(ex=build_vocabulary(base))} else None
    return None


def _select_recorded_inputs(history_name: str, config: Config) -> dict[str, InputConfig]:
    """Return the inputs that name a history, followed by the others whose readings it records too."""
    base = _find_recorded_base(history_name, config)
    inputs = config.inputs.items()
    naming_inputs = {name: each for name, each in inputs if each.history == history_name}
    return naming_inputs | {
        name: each for name, each in inputs if each.is_short_form and get_base(each, config) == base
    }


def find_value_ranges(history_name: str, config: Config) -> dict[str, tuple[float, float]]:
    """Return the range outside of which no input of a history accepts a number, by the property in N-Triples.

    An input without `values` counts only if it names the history.
    """
    bounds: dict[str, list[float]] = {}
    for input_ in _select_recorded_inputs(history_name, config).values():
        if not input_.values and input_.history == history_name:  # it accepts any value of any quantity
            return {}
        for name, quantity in input_.values.items():
            property_ = f"<{get_base(input_, config)}{encode_iri_component(name)}>"
            bounds.setdefault(property_, []).extend(quantity.range or (-math.inf, math.inf))
    return {property_: (min(numbers), max(numbers)) for property_, numbers in bounds.items()}


def find_units(history_name: str, config: Config) -> dict[str, str]:
    """Return the unit that the first input of a history gives each quantity, by the IRI of its property."""
    units: dict[str, str] = {}
    for input_ in _select_recorded_inputs(history_name, config).values():
        for name, quantity in input_.values.items():
            if quantity.unit:
                units.setdefault(get_base(input_, config) + encode_iri_component(name), quantity.unit)
    return units


def list_quantities(history_name: str, config: Config) -> list[str]:
    """Return the IRIs of the properties that the inputs of a history name."""
    inputs = _select_recorded_inputs(history_name, config).values()
    return sorted(
        {get_base(input_, config) + encode_iri_component(name) for input_ in inputs for name in input_.values}
    )


def describe_equal_histories(config: Config) -> list[str]:
    """Return a warning for each history that gets the same readings as an earlier one."""
    first_by_base: dict[str, str] = {}
    warnings = []
    for name in _list_input_histories(config):
        base = _find_recorded_base(name, config)
        if base is not None and (first := first_by_base.setdefault(base, name)) != name:
            warnings.append(
                f"the histories {first} and {name} get the same readings, because each records all inputs with the "
                f"base {base}; name only one of them, or give each a `query` that selects its readings"
            )
    return warnings


def check_units(config: Config, problems: ProblemCollector) -> None:
    """Record an error for each input that gives a history a quantity in another unit than an earlier input does."""
    reported: set[tuple[frozenset[str], str]] = set()  # two histories can record the same pair of inputs
    for history_name in _list_input_histories(config):
        first_by_quantity: dict[str, tuple[str, str]] = {}
        for input_name, input_ in _select_recorded_inputs(history_name, config).items():
            for name, quantity in input_.values.items():
                if not quantity.unit:
                    continue
                other_name, unit = first_by_quantity.setdefault(name, (input_name, quantity.unit))
                conflict = frozenset({input_name, other_name}), name
                if not is_same_unit(unit, quantity.unit) and conflict not in reported:
                    reported.add(conflict)
                    reason = (
                        f"this is in {quantity.unit}, but inputs.{other_name} gives the history {history_name} that "
                        f'quantity in {unit}, so totals would mix the two; write unit = "{unit}" with the `factor` '
                        "and `offset` that convert to it, or rename one quantity"
                    )
                    problems.add(InvalidSetting(f"inputs.{input_name}.values.{name}", reason))


def check_short_form(path: str, input_: InputConfig, config: Config) -> None:
    """Raise `ConfigError` if the input in the section `path` is incomplete, or has settings of both forms."""
    for name in _LONG_FORM_SETTINGS:
        if getattr(input_, name):
            other = next(get_setting_name(field) for field in SHORT_FORM_FIELDS if getattr(input_, field))
            raise InvalidSetting(
                f"{path}.{name}", f"does not go with `{other}`; an input has either an update, or sensor and values"
            )
    if not input_.sensor:
        raise ConfigError(f"{path} needs sensor: the path of the sensor's ID in a message")
    if (input_.times or input_.zone) and not input_.time:
        raise ConfigError(f"{path} needs time, the path of the time to which times and zone apply")
    if config.store.query_endpoint:
        raise InvalidSetting(f"{path}.sensor", "requires the embedded store; with a remote store, write an `update`")
    _check_values(path, input_)
    _check_base(f"{path}.base", get_base(input_, config))
    if input_.history:
        _check_history(f"{path}.history", input_, config)


def _check_values(path: str, input_: InputConfig) -> None:
    if input_.value and not input_.property_:
        raise InvalidSetting(
            f"{path}.value", f"needs `property`; for a fixed name, write values.NAME = {input_.value!r}"
        )
    if not input_.values and not input_.property_:
        raise ConfigError(f'{path} needs values, such as ["temperature"], or property: the path of a quantity\'s name')
    for name, quantity in input_.values.items():
        if not name.strip():
            raise InvalidSetting(f"{path}.values", "a name is empty")
        if quantity.path and input_.property_:
            raise InvalidSetting(f"{path}.values.{name}", "takes no path beside `property`, because `value` has it")
        try:
            quantity.build_rule()
        except ValueError as error:
            raise InvalidSetting(f"{path}.values.{name}", str(error)) from None


def _check_base(setting: str, base: str) -> None:
    problem = f"must be an IRI that ends in /, # or :, not {base!r:.200} (the default is the prefix ex)"
    if not base.endswith(("/", "#", ":")):
        raise InvalidSetting(setting, problem)
    try:
        NamedNode(f"{base}sensor/")
    except ValueError:
        raise InvalidSetting(setting, problem) from None


def _check_history(setting: str, input_: InputConfig, config: Config) -> None:
    name = input_.history
    key = config.history.get(name, HistoryConfig(key=HISTORY_KEY)).key
    if tuple(variable.removeprefix("?") for variable in key) != HISTORY_KEY:
        raise InvalidSetting(
            setting,
            f"history.{name} has the key {', '.join(key)}, but these readings need {', '.join(HISTORY_KEY)}; "
            "name a new history here, and keep that section for its points",
        )
    for other_name, other in config.inputs.items():
        if other.history == name and get_base(other, config) != get_base(input_, config):
            raise InvalidSetting(setting, f"inputs.{other_name} has another base, so each needs its own history")
