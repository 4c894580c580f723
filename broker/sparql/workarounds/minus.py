"""The workaround for MINUS inside EXISTS, LATERAL and `GRAPH ?g`.

MINUS removes a row only if the row and a solution of its right side both bind some variable (SPARQL 1.1 Query, 18.5).
In these places, Oxigraph adds the outer row or the graph's name to both sides, which then always share a variable.
Only a variable that is in scope on both sides may count:

- If the triple patterns of both sides bind one of them, Oxigraph is right.
- If there is none, the MINUS is disabled.
- Otherwise each of them gets a *flag*. On the left, the flag says whether the variable is bound. On the right, a
  solution is repeated for each variable that it binds, with only that flag, which is true. So the two are compatible
  only if both bind one of the variables.
"""

from __future__ import annotations

from collections.abc import Sequence

from triplewire.broker.sparql.parser import ParsedSparql, SparqlTextRewriter, unused_variable_names
from triplewire.broker.sparql.tree import GroupGraphPattern, Minus, Select, list_required_variables, variables_in_scope

from .patterns import GroupContext


class MinusRewriter:
    """A rewriter of one query's MINUS elements."""

    def __init__(self, parsed: ParsedSparql[Select], rewriter: SparqlTextRewriter) -> None:
        self._rewriter = rewriter
        self._new_names = unused_variable_names("triplewire_flag", parsed.variable_names())

    def rewrite_group(self, group: GroupGraphPattern, context: GroupContext) -> None:
        """Rewrite each MINUS of a group that needs it. The parts of the group must be rewritten already."""
        if not context.has_outer_row or not any(isinstance(element, Minus) for element in group.elements):
            return
        in_scope: set[str] = set()
        required: set[str] = set()
        for element, offset in zip(group.elements, group.element_start_offsets, strict=True):
            if isinstance(element, Minus) and required.isdisjoint(list_required_variables(element.group_pattern)):
                if shared := in_scope & variables_in_scope(element.group_pattern):
                    self._add_flags(element, offset, sorted(shared))
                else:
                    self._rewriter.enclose_content(element.group_pattern, "{", "} FILTER ( false )")
            in_scope |= variables_in_scope(element)
            required |= list_required_variables(element)

    def _add_flags(self, minus: Minus, offset: int, names: Sequence[str]) -> None:
        flags = {name: f"?{next(self._new_names)}" for name in names}
        binds = [f"BIND ( BOUND ( ?{name} ) AS {flag} )" for name, flag in flags.items()]
        self._rewriter.insert_before(offset, " ".join(binds))
        branches = " UNION ".join(f"{{ VALUES {flag} {{ true }} }}" for flag in flags.values())
        tests = " || ".join(f"BOUND ( {flag} ) && BOUND ( ?{name} )" for name, flag in flags.items())
        self._rewriter.enclose_content(minus.group_pattern, "{", f"}} {branches} FILTER ( {tests} )")
