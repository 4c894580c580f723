"""The fast path for a join on a shifted time, as in a comparison of each hour with that of the week before.

Oxigraph hashes a join only on variables that are certain to be bound, and assumes that any sum can fail. After
`BIND(?time + "P7D"^^xsd:duration AS ?later)`, it therefore compares all pairs of rows. But a clause's time is always
valid, so its sum with a valid duration has a value. A COALESCE with a constant, which is never used, tells Oxigraph so.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from triplewire.broker.sparql import tree
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xsd import is_well_formed

# A duration of so few characters cannot cause an overflow.
_DURATION_PATTERN = re.compile(rf"""["'](.{{1,12}})["']\^\^<({re.escape(XSD)}(?:d|dayTimeD|yearMonthD)uration)>""")


def mark_shifted_times(
    sparql: str, group: tree.GroupGraphPattern, time_variables_by_offset: Mapping[int, set[str]]
) -> Iterator[tuple[int, int, str]]:
    """Yield the span and the new text of each BIND's expression that shifts the time of an earlier clause."""
    time_variables: set[str] = set()
    for element in group.elements:
        if isinstance(element, tree.Service):
            time_variables.update(time_variables_by_offset.get(element.start_offset, ()))
        elif isinstance(element, tree.Bind) and _is_shifted_time(element.expression, time_variables):
            start, end = element.expression.start_offset, element.expression.end_offset
            yield start, end, f"COALESCE({sparql[start:end]}, 0)"


def _is_shifted_time(expression: tree.Expression, time_variables: set[str]) -> bool:
    match expression:
        case tree.BinaryOperationChain(["+" | "-"], [tree.Variable(name), tree.Term(constant)]):
            duration = _DURATION_PATTERN.fullmatch(constant.text)
            return name in time_variables and duration is not None and is_well_formed(duration[1], duration[2])
    return False
