"""Intermediate steps of the rules that the broker itself writes as queries.

Such a query has the step as a triple whose predicate begins with `STEP_PREFIX`. After the translation, that predicate
becomes an auxiliary one.
"""

from __future__ import annotations

from .clauses import Atom
from .facts import AUXILIARY_PREFIX

STEP_PREFIX = "<urn:triplewire:step:"


def hide_step(atom: Atom) -> Atom:
    """Return a pattern with an auxiliary predicate if it is a step, and otherwise unchanged."""
    if atom.predicate.startswith(STEP_PREFIX):
        return atom._replace(predicate=AUXILIARY_PREFIX + atom.predicate)
    return atom
