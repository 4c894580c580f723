"""The translation of the CONSTRUCT queries that this package writes."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from hashlib import sha256
from itertools import count

from triplewire.broker.inference.clauses import Atom, Clause, Rule
from triplewire.broker.inference.expressions import Function
from triplewire.broker.inference.facts import AUXILIARY_PREFIX
from triplewire.broker.inference.new_nodes import split_after_new_term
from triplewire.broker.inference.rule_checks import check_structure
from triplewire.broker.inference.steps import STEP_PREFIX, hide_step
from triplewire.broker.inference.translation import RuleTranslator
from triplewire.broker.sparql.parser import parse_query


def name_step(kind: str, meaning: str) -> str:
    """Return an IRI that depends only on a text, and so is the same on every broker."""
    return f"{STEP_PREFIX}{kind}-{_hash(meaning)}>"


def _hash(text: str) -> str:
    return sha256(text.encode()).hexdigest()[:16]


def translate_query(location: str, text: str, tests: Mapping[str, Function] | None = None) -> Rule:
    """Return the rule for a query with full IRIs. Steps may only be in its template and its outermost group.

    Raises:
        InvalidRuleError, TooManyBranchesError, RequestError: The rule cannot be evaluated.
    """
    parsed = parse_query(text)
    check_structure(parsed)
    new_predicates = (f"{AUXILIARY_PREFIX}{_hash(text)}-{number}" for number in count())
    translator = RuleTranslator(
        location, parsed, new_predicates, has_outer_roots=False, breaks_cycles=True, tests=tests
    )
    clauses = [half for clause in translator.translate() for half in split_after_new_term(_hide_steps(clause))]
    return Rule(clauses, translator.cells, [[["SHACL", text]]])


def _hide_steps(clause: Clause) -> Clause:
    items = tuple(hide_step(item) if isinstance(item, Atom) else item for item in clause.items)
    return replace(clause, head=tuple(map(hide_step, clause.head)), items=items)
