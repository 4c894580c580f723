"""The graphs from which the settings let the broker derive other graphs."""

from __future__ import annotations

from triplewire.broker.derived_graphs import DerivedKind, GraphSelection, SourceSelections

from .sections import Config


def select_source_graphs(config: Config) -> SourceSelections:
    """Return the listed source graphs for each kind of derived graph. Raise `InvalidSetting` for an invalid list."""
    selections = {}
    if config.inference.rules or config.inference.graphs:  # a follower needs no rules
        selections[DerivedKind.INFERRED] = GraphSelection(["default", *config.inference.graphs], "inference.graphs")
    if config.validation.shapes:
        selections[DerivedKind.REPORT] = GraphSelection(config.validation.graphs, "validation.graphs")
    return selections
