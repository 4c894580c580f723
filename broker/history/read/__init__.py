"""Answering requests from a snapshot of a history: points, aggregates, groups and listings."""
