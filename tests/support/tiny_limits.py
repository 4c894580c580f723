"""Limits of the dataflow so small that a few rows reach all its fallbacks."""

from __future__ import annotations

from triplewire.broker.model import deltas
from triplewire.broker.sparql.expressions import sums
from triplewire.spu.dataflow import codegen, detours, functions, network, run, start_costs, tables
from triplewire.spu.dataflow import deltas as rule_deltas
from triplewire.spu.dataflow.operators import group_reader, ranking, slicing, totals
from triplewire.spu.dataflow.paths import search, shared
from triplewire.spu.dataflow.roots import loading
from triplewire.spu.lookups import neighbors


def set_tiny_limits(monkeypatch):
    """Let a few rows exhaust reserves and caches."""
    for module, name, value in [
        (ranking, "_FIRST_RESERVE", 1),
        (ranking, "_MAX_RESERVE", 2),
        (slicing, "_FIRST_RESERVE", 1),
        (slicing, "_MAX_RESERVE", 2),
        (totals, "_MIN_SUCCESSOR_COUNT", 1),
        (totals, "MAX_FLOATS_SUMMED_BY_STORE", 2),
        (group_reader, "MAX_FLOATS_SUMMED_BY_STORE", 2),
        (sums, "MAX_FLOATS_SUMMED_BY_STORE", 2),
        (group_reader, "_MIN_GROUP_SIZE_FOR_SUCCESSORS", 4),
        (totals, "_VALUES_PER_SUCCESSOR", 2),
        (group_reader, "_MAX_OPTIONAL_VALUES", 6),
        (group_reader, "_MAX_GROUPS_LOADED_WITH_SUCCESSORS", 1),
        (deltas, "_MAX_SMALL_DELTA_QUADS", 4),
        (neighbors, "MAX_NEIGHBORS", 4),
        (neighbors, "_MAX_CACHED_TERMS", 100),
        (tables, "MAX_CACHED_BUCKET_SIZE", 2),
        (codegen, "_MAX_UNCOMPARED_BUCKET_SIZE", 1),
        (detours, "MAX_MATCHES_WITHOUT_DETOUR", 1),
        (detours, "_FIRST_ATTEMPT_STEPS", 4),
        (network, "_MAX_CACHED_TERMS", 200),
        (network, "_MAX_STORED_CHANGES", 6),
        (run, "_UNCONTESTED_STEPS", 4),
        (run, "STEPS_PER_CHECK", 8),
        (rule_deltas, "_FREE_STEPS_PER_ROW", 0),
        (search, "_MAX_TERMS_PER_ADVANCE", 1),
        (loading, "_HEAD_START_STEPS", 0),
        (loading, "_MIN_ATTEMPT_STEPS", 4),
        (loading, "_MIN_HIERARCHY_STEPS", 0),
        (shared, "_FREE_GROWTH", 2),
        (functions, "_MAX_SINGLE_QUESTIONS", 1),
        (functions, "_MAX_REMEMBERED_VALUES", 4),
        (start_costs, "MAX_INITIAL_STEPS", 150),
        (start_costs, "_MAX_LATER_INITIAL_STEPS", 300),
    ]:
        monkeypatch.setattr(module, name, value)
