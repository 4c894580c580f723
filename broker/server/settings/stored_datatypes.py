"""The comparison of the derived datatypes that updates declare with those of the stored values.

Up to 1.2.0, the broker stored an `xsd:int` as an `xsd:integer`. A value that is declared as `xsd:int` now keeps that
datatype, so it neither matches nor replaces such a stored value.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import NamedTuple

from triplewire.broker.config import Config, InputConfig
from triplewire.broker.errors import JournalDamaged, StoreError
from triplewire.broker.journal.recovery import rebuild_dataset
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xsd import BASE_BY_DERIVED_DATATYPE
from triplewire.gates.connectors.conversion.configured_update import (
    ConfiguredUpdate,
    load_configured_update,
)
from triplewire.gates.connectors.conversion.declared_datatypes import list_derived_datatypes
from triplewire.gates.connectors.names import list_configured_connectors
from triplewire.gates.named_updates.loading import load_update


class _Declaration(NamedTuple):
    """A variable with a derived datatype, and a property whose value it is. `predicate` has its angle brackets."""

    section: str
    variable: str
    datatype: str
    predicate: str


def describe_outdated_datatypes(config: Config) -> list[str]:
    """Return a warning for each declared derived datatype of a property whose stored values all have the base type.

    `config` must be valid. The data directory is read only if there is such a declaration, and a broker may be running.
    """
    if config.store.query_endpoint or not config.store.data:
        return []
    declarations = {
        _Declaration(section, *use)
        for section, update in _list_updates(config)
        for use in list_derived_datatypes(update, config)
    }
    if not declarations:
        return []
    try:
        stored = _read_datatypes(Path(config.store.data), {each.predicate for each in declarations})
    except (JournalDamaged, StoreError) as error:
        return [f"the declared datatypes were not compared with the stored values: {error}"]
    warnings = []
    for section, variable, datatype, predicate in sorted(declarations):
        base = BASE_BY_DERIVED_DATATYPE[datatype]
        if (predicate, base) in stored and (predicate, datatype) not in stored:
            datatype_name, base_name = datatype.replace(XSD, "xsd:"), base.replace(XSD, "xsd:")
            warnings.append(
                f"{section} declares ?{variable} as {datatype_name}, which matches no stored value of {predicate}, "
                f"because those are {base_name}, as versions up to 1.2.0 stored them; declare {base_name}, or give "
                "the stored values their datatype with STRDT"
            )
    return warnings


def _list_updates(config: Config) -> Iterator[tuple[str, ConfiguredUpdate]]:
    for name, section in config.updates.items():
        if section.is_enabled:
            yield f"updates.{name}", load_update(name, section, config)
    for (_, name), connector in list_configured_connectors(config).items():
        if isinstance(connector, InputConfig) and not connector.is_short_form:
            yield f"inputs.{name}", load_configured_update(f"inputs.{name}", connector, config)


def _read_datatypes(directory: Path, predicates: Collection[str]) -> set[tuple[str, str]]:
    """Return the pairs of a predicate and a datatype that the dataset has for these predicates."""
    choices = "|".join(map(re.escape, predicates))
    pattern = re.compile(rf' ({choices}) "[^"\n]*"\^\^<([^>]*)>'.encode())
    pairs: set[tuple[bytes, bytes]] = set()
    for chunk in rebuild_dataset(directory).nquads_chunks():
        pairs.update(pattern.findall(chunk))
    return {(predicate.decode(), datatype.decode()) for predicate, datatype in pairs}
