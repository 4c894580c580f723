"""Datasets of any size, and the count of the work that updates cost in them."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

GROWTH = 16


def count_work(core, updates):
    """Apply updates, and return the dataflow's steps for the most expensive one. None may need an evaluation."""
    budget, step_counts = core.registry.network.budget, []
    for update in updates:
        before = budget.step_count
        core.update(update)
        assert core.store.evaluations == 0
        step_counts.append(budget.step_count - before)
    core.assert_results_are_current()
    return max(step_counts)


def toggle(*triples):
    """Return updates that insert each text of triples, and then delete it."""
    return [f"{verb} DATA {{ {text} }}" for text in triples for verb in ("INSERT", "DELETE")]


def observation(sensor, minute):
    """Return the triples of an observation. All sensors report at the same times."""
    time = (datetime(2026, 1, 1, tzinfo=UTC) + timedelta(minutes=minute)).isoformat()
    name = f":o{sensor}_{minute}"
    return f"{name} :by :s{sensor} ; :of :heat ; :at '{time}'^^xsd:dateTime ; :v {minute} . :s{sensor} :made {name}"
