"""The intermediate steps of the built-in rule set `owl-rl`, and the names of its rules.

The rules of OWL 2 RL that read a list need intermediate results. `owl-rl.rq` writes them as triples whose predicates
are in the namespace `step:`. Here those become auxiliary predicates, like those of a path. So their facts are not
stored, no query or other rule sees them, and a proof shows the triples that they rest on in their place.

Some steps relate three things, so one of their terms is a *pair*. The patterns `?pair step:left ?a ; step:right ?b`
match no facts. They compute the pair from its halves, or the halves from the pair, whichever a join knows first. Only
the right half can be a pair itself.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace

from .clauses import Atom, Clause, Item, Pack, Rule
from .steps import STEP_PREFIX, hide_step

OWL_RL = "owl-rl"

_LEFT = f"{STEP_PREFIX}left>"
_RIGHT = f"{STEP_PREFIX}right>"
_RULE_NAME_REGEX = re.compile(r"^# ([^:\n]+).*\nCONSTRUCT", re.MULTILINE)


def complete_owl_rules(rules: Sequence[Rule], text: str) -> list[Rule]:
    """Return the rules that were read from `text` with auxiliary steps, and with the W3C's names as their locations."""
    return [
        rule._replace(clauses=[_complete_clause(clause, name) for clause in rule.clauses])
        for rule, name in zip(rules, _RULE_NAME_REGEX.findall(text), strict=True)
    ]


def _complete_clause(clause: Clause, name: str) -> Clause:
    head = tuple(map(hide_step, clause.head))
    return replace(clause, location=f"{OWL_RL}, {name}", head=head, items=tuple(_complete_items(clause)))


def _complete_items(clause: Clause) -> Iterator[Item]:
    right_halves = {atom.subject: atom.object_ for atom in clause.atoms if atom.predicate == _RIGHT}
    for item in clause.items:
        if not isinstance(item, Atom):
            yield item
        elif item.predicate == _LEFT:
            pair, _, left = item
            yield Pack((left, right_halves[pair]), pair)
        elif item.predicate != _RIGHT:
            yield hide_step(item)
