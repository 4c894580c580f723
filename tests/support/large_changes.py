"""Thresholds with which the reasoner treats a few facts as it does very many."""

from __future__ import annotations


def take_ways_of_large_changes(monkeypatch, rng):
    thresholds = {
        "pending_graph._MIN_LOOKUPS_TO_READ_PREDICATE": 3,
        "pending_graph._MIN_COUNTED_LOOKUPS": 1,
        "closure._MIN_FACTS_FOR_FULL_JOINS": 2,
        "bulk_starts._MIN_BULK_FACTS": rng.choice([1, 1, 2]),
        "bulk_starts._MAX_SCHEMA_SOLUTIONS": rng.choice([1, 8]),
    }
    for name, value in thresholds.items():
        monkeypatch.setattr(f"triplewire.broker.inference.{name}", value)
