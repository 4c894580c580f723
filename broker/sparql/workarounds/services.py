"""The workaround for derived literals in the results of a SERVICE, whose datatypes Oxigraph forgets as it reads them.

The endpoint is also asked for the datatype of each value, from which a Python function restores the literal:

    SERVICE <e> { ?s :p ?o }    { SELECT ?s (?o2 AS ?o) { SELECT ?s (restore(?o, ?type) AS ?o2) {
                                  SERVICE <e> { { ?s :p ?o } BIND(DATATYPE(?o) AS ?type) } } } }

It takes two sub-SELECTs, because a column cannot have the name of a variable that its own pattern binds.
"""

from __future__ import annotations

from collections.abc import Iterator

from triplewire.broker.sparql import tree
from triplewire.broker.sparql.oxigraph.expressions import Recipe
from triplewire.broker.sparql.oxigraph.functions import RESTORE_FUNCTION
from triplewire.broker.sparql.oxigraph.markers import add_markers
from triplewire.broker.sparql.parser import SparqlTextRewriter

from .patterns import GroupContext


def may_call_service(translated_text: str) -> bool:
    """Return whether a translation may have a SERVICE. The word inside a string constant is a false positive."""
    return " SERVICE " in translated_text  # A translation has its keywords in uppercase, and between spaces.


def rewrite_service(
    service: tree.Service, context: GroupContext, rewriter: SparqlTextRewriter, new_names: Iterator[str]
) -> None:
    """Make a SERVICE send and return literals with their datatypes. `new_names` yields unused names of variables."""
    group = service.group_pattern
    match group.elements:
        case [tree.Values(rows=[])]:  # a placeholder of `tables`, or else a pattern without results
            return
    head, pattern = rewriter.text_between(service.start_offset, group.start_offset), rewriter.text_of(group)
    names = {name for name in tree.variables_in_scope(group) if not name.startswith("_:")}
    # Oxigraph refuses AS for a variable of the left side of a LATERAL.
    restored_names = sorted(names - _find_resource_variables(group) - context.lateral_variables)
    if not service.endpoint.startswith("<"):
        names.add(service.endpoint)
    inner_columns = [f"?{name}" for name in sorted(names.difference(restored_names))]
    outer_columns, binds = [*inner_columns], []
    for name in restored_names:
        datatype, restored = f"?{next(new_names)}", f"?{next(new_names)}"
        binds.append(f"BIND( DATATYPE( ?{name} ) AS {datatype} )")
        inner_columns.append(f"( COALESCE( {RESTORE_FUNCTION} ( ?{name} , {datatype} ) , ?{name} ) AS {restored} )")
        outer_columns.append(f"( {restored} AS ?{name} )")
    if binds:
        text = add_markers(Recipe.SERVICE, f"{head} {{ {pattern} {' '.join(binds)} }}")
        text = f"{{ SELECT {' '.join(outer_columns)} {{ SELECT {' '.join(inner_columns)} {{ {text} }} }} }}"
    else:
        text = add_markers(Recipe.SERVICE, f"{head} {pattern}")
    rewriter.replace(service.start_offset, group.end_offset, text)


def _find_resource_variables(group: tree.GroupGraphPattern) -> set[str]:
    """Return the variables that are a subject or a predicate in each solution of a group, and so are no literals."""
    names: set[object] = set()
    for element in group.elements:
        for subject, path, _ in element.triple_patterns if isinstance(element, tree.TriplesBlock) else ():
            if isinstance(path, tree.PredicatePath):
                names.update((subject, path.predicate))
    return {name for name in names if isinstance(name, str)}
