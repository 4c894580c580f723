"""The explanation of an inferred triple."""

from __future__ import annotations

from typing import NamedTuple, TypeAlias

from . import Term
from .derived_graphs import SourceGraph

# The tokens of a graph pattern. IRIs and the values of variables are terms, and everything else is SPARQL text.
Pattern: TypeAlias = list[Term | str]


class Statement(NamedTuple):
    """A triple in a graph. Between the steps of a proof, the predicate can be a blank node."""

    subject: Term
    predicate: Term
    object: Term
    graph: SourceGraph


class ProofStep(NamedTuple):
    """One application of a rule.

    Attributes:
        rule: The name of the rule's file, and its line.
        premises: The triples that the rule has matched. Each is asserted, concluded by another step, or omitted.
        absent: The patterns that had to have no match.
        present: The patterns of each EXISTS within an expression that had a match.
        is_cut: Whether `premises` lacks some of the triples along a path, or of a total's members.
    """

    conclusion: Statement
    rule: str
    premises: list[Statement]
    absent: list[Pattern]
    present: list[Pattern]
    is_cut: bool = False


class Proof(NamedTuple):
    """Why a graph has a triple. The first step concludes the triple. An asserted or missing triple has no steps.

    Attributes:
        omitted: The inferred premises whose steps are left out, because the proof is too long.
    """

    is_present: bool
    steps: list[ProofStep]
    omitted: tuple[Statement, ...] = ()

    @property
    def is_cut(self) -> bool:
        """Whether a part of the proof is left out."""
        return bool(self.omitted) or any(step.is_cut for step in self.steps)
