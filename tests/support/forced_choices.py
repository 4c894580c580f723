"""Random decisions in place of the dataflow's races, so that a few rows reach every method."""

from __future__ import annotations

import math
from collections import Counter

from triplewire.spu.dataflow.paths.reachability import Outgrown
from triplewire.spu.dataflow.roots import lifecycle, loading
from triplewire.spu.dataflow.roots.state import PathState
from triplewire.spu.dataflow.rules import Link
from triplewire.spu.dataflow.run import Budget


def force_choices(monkeypatch, rng):
    """Let any method win a race, and let some writes choose the roots again. Return counts of what has happened."""
    counts = Counter()
    apply_root_changes, add = PathState.apply_root_changes, PathState.add

    def race(_budget, work, list_rivals, _count_free_steps):
        method = rng.choice([work, *list_rivals()])
        counts["work" if method is work else "rival"] += 1
        return method()

    def apply_and_choose_again(state, *arguments):
        if rng.random() < 0.05:
            counts["chosen again"] += 1
            raise Outgrown
        apply_root_changes(state, *arguments)

    def count_and_add(state, key, root_sets):
        counts.update("merged" if each.rule.is_merged else f"column {each.rule.column}" for each in root_sets)
        for root_set in root_sets:
            path = root_set.rule.path.source.path
            if not root_set.rule.is_merged and isinstance(path.path, Link) and rng.random() < 0.3:
                if state.indexes[root_set.rule.path].searches.table.is_open:
                    continue  # the links may just have turned out to be no hierarchy
                root_set.is_above_hierarchy = True
                counts["hierarchy"] += 1
        add(state, key, root_sets)

    monkeypatch.setattr(loading, "_HEAD_START_STEPS", math.inf)
    monkeypatch.setattr(Budget, "race", race)
    monkeypatch.setattr(lifecycle, "_rank", lambda rules, *_, **__: rng.sample(rules, len(rules)))
    monkeypatch.setattr(PathState, "apply_root_changes", apply_and_choose_again)
    monkeypatch.setattr(PathState, "add", count_and_add)
    return counts
