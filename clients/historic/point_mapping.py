"""Decides which terms of a short mapping's observations form the key of a history, without Spark.

The history's query is not evaluated, so it filters nothing: the mapping must produce only readings that belong in the
history. Each variable of the key is matched by its name, so that `sensor` gets the observation's sensor, and so on. A
mapping that would put readings of different sensors or properties under one key is refused.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass, replace
from typing import Final

from triplewire.clients.protocol.histories import History

from .errors import MappingError
from .lexical import SOSA
from .plan import ConstantTerm, MappingPlan, MappingSource, TermMap, list_field_references

SENSOR_PREDICATE: Final = f"{SOSA}madeBySensor"
TIME_PREDICATE: Final = f"{SOSA}resultTime"
VALUE_PREDICATE: Final = f"{SOSA}hasSimpleResult"
_PREDICATE_BY_KEY_VARIABLE: Final = {
    "sensor": SENSOR_PREDICATE,
    "property": f"{SOSA}observedProperty",
    "feature": f"{SOSA}hasFeatureOfInterest",
    "procedure": f"{SOSA}usedProcedure",
}


@dataclass(frozen=True, slots=True)
class PointMapping:
    """A short mapping whose observations become the points of a history.

    Attributes:
        plan: The rules for the source of the observations.
        key_variables: The variables of the history's key.
        key_columns: The names of their columns in TSV.
    """

    plan: MappingPlan
    key_variables: tuple[str, ...]
    key_columns: tuple[str, ...]

    @property
    def key_predicates(self) -> list[str]:
        """For each variable of the key, the predicate whose object is its term."""
        return [_PREDICATE_BY_KEY_VARIABLE[variable] for variable in self.key_variables]


def plan_points(mapping: MappingPlan, history: History) -> PointMapping:
    """Return the `PointMapping` that turns the observations of a short mapping into points of `history`.

    Raises:
        MappingError: The mapping lacks a variable of the key, has several values for one point, or would put different
            series under one key.
    """
    source = mapping.sources[0]
    rules = tuple(rule for rule in mapping.rules if rule.source_name == source.name)
    objects_by_subject: defaultdict[TermMap, dict[str, TermMap]] = defaultdict(dict)
    for rule in rules:
        if isinstance(rule.predicate.expression, ConstantTerm):
            objects_by_subject[rule.subject][rule.predicate.expression.value] = rule.object
    keys = []
    for objects in objects_by_subject.values():
        if VALUE_PREDICATE in objects:
            _check_single_values(objects)
            keys.append(_find_key(objects, history))
            _check_key_separates_rows(objects, keys[-1], source, history)
    if len(set(keys)) < len(keys):
        raise MappingError(
            f"several [[observation]] tables would fill the same series of the history {history.name}, whose key is "
            f"{', '.join(history.key)}: {_advise_separation(history)}"
        )
    return PointMapping(replace(mapping, rules=rules), history.key, history.key_columns)


def _find_key(objects: dict[str, TermMap], history: History) -> tuple[TermMap, ...]:
    for variable in history.key:
        if variable not in _PREDICATE_BY_KEY_VARIABLE:
            raise MappingError(
                f"the key of the history {history.name} has the variable {variable}, which a mapping cannot fill: "
                f"in the history's settings, call it one of {', '.join(_PREDICATE_BY_KEY_VARIABLE)}"
            )
        if _PREDICATE_BY_KEY_VARIABLE[variable] not in objects:
            raise MappingError(f"the history {history.name} needs `{variable}` for each [[observation]] of the mapping")
    return tuple(objects[_PREDICATE_BY_KEY_VARIABLE[variable]] for variable in history.key)


def _check_single_values(objects: dict[str, TermMap]) -> None:
    for term in objects.values():
        for field in list_field_references(term.expression):
            if None in field.json_path_segments:
                raise MappingError(f"{field.name} has several values in a row, and a point has one: use an `iterator`")


def _check_key_separates_rows(
    objects: dict[str, TermMap], key: tuple[TermMap, ...], source: MappingSource, history: History
) -> None:
    """Refuse a sensor or property that can differ between rows with the same key."""
    fixed_columns = {field.name for term in key for field in list_field_references(term.expression)}
    fixed_columns |= {field.name for field, values in source.keep if len(values) == 1}
    for variable in ("sensor", "property"):
        for field in list_field_references(objects[_PREDICATE_BY_KEY_VARIABLE[variable]].expression):
            if field.name not in fixed_columns:
                raise MappingError(
                    f"the key of the history {history.name} has no {variable}, so readings with different values in "
                    f"{field.name} would be mixed: {_advise_separation(history)}"
                )


def _advise_separation(history: History) -> str:
    """Return advice on how to import all readings of a refused mapping, without replacing any by others."""
    if {"sensor", "property"} <= set(history.key):
        return "give each table a `property` of its own"
    return (
        'import into another history with key = ["sensor", "property"], such as the `history` of an input, or give '
        f"each series a `{history.key[0]}` of its own. If each column is a sensor, draft with --sensor-per-column. "
        "Do not import them one after another under the same key, because they would replace each other"
    )
