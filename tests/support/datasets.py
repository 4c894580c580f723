"""Comparison of datasets whose blank nodes have different labels."""

from __future__ import annotations

from pyoxigraph import CanonicalizationAlgorithm, Dataset


def canonicalize(quads) -> list[str]:
    """Return the sorted lines of some quads, with canonical labels for blank nodes."""
    dataset = Dataset(quads)
    dataset.canonicalize(CanonicalizationAlgorithm.UNSTABLE)
    return sorted(map(str, dataset))
