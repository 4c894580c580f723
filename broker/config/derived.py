"""The graphs from which the settings let the broker derive other graphs."""

from __future__ import annotations

from triplewire.broker.model.derived_graphs import DerivedKind, GraphSelection, SourceSelections
from triplewire.broker.rights import OWN_GRAPH

from .graph_settings import expand_selection
from .sections import Config


def select_source_graphs(config: Config) -> SourceSelections:
    """Return the listed source graphs for each kind of derived graph. Raise `InvalidSetting` for an invalid list."""
    selections = {}
    prefixes = config.sparql.prefixes
    if config.inference.rules or config.inference.graphs:  # a follower needs no rules
        entries = expand_selection(["default", *config.inference.graphs], prefixes)
        selections[DerivedKind.INFERRED] = GraphSelection(entries, "inference.graphs")
    if config.validation.shapes:
        entries = expand_selection(config.validation.graphs, prefixes)
        selections[DerivedKind.REPORT] = GraphSelection(entries, "validation.graphs")
    return selections


def describe_omitted_own_graphs(config: Config) -> list[str]:
    """Return a warning for each list of source graphs that has "*", which looks complete, but not "self"."""
    lists = {"inference.graphs": config.inference.graphs, "validation.graphs": config.validation.graphs}
    return [
        f'{setting}: "*" does not cover the users\' own graphs, which the permissions grant; add "{OWN_GRAPH}"'
        for setting, entries in lists.items()
        if "*" in entries and OWN_GRAPH not in entries
    ]
