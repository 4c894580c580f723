"""The fragments of a long template that many solutions fill in the same way.

Theory of operation. `DELETE { :r ?p ?o } INSERT { ... } WHERE { :r ?p ?o }` has a solution for each old triple, and
each solution yields all new triples. To avoid that product, the quads of a template are grouped by their variables. A
large group is a *shared fragment*, which is filled once for each combination of the values of its own variables. A quad
with a blank node differs for each solution, so it is never in such a fragment.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace

from pyoxigraph import NamedNode, Quad

from triplewire.broker.model import GraphName, Term
from triplewire.broker.sparql import placeholders

from .templates import QuadTemplate, find_variables

_MIN_QUADS_IN_SHARED_FRAGMENT = 8
_MAX_REMEMBERED_COMBINATIONS = 50_000  # beyond that, a fragment may be filled again, which only takes time
_SCRATCH_GRAPH = f"<{placeholders.IRI_NAMESPACE}solutions>"


def split_template(template: QuadTemplate) -> tuple[QuadTemplate, list[QuadTemplate]]:
    """Split a template into the quads that are filled for each solution, and the shared fragments."""
    if len(template.quads) < _MIN_QUADS_IN_SHARED_FRAGMENT:
        return template, []
    quads_by_variables = defaultdict(list)
    for quad in template.quads:
        quads_by_variables[frozenset(find_variables(quad))].append(quad)
    blank_nodes = set(template.blank_node_variables)
    fragments = []
    remaining_quads = []
    for variables, quads in quads_by_variables.items():
        if len(quads) >= _MIN_QUADS_IN_SHARED_FRAGMENT and variables.isdisjoint(blank_nodes):
            fragments.append(QuadTemplate(tuple(quads), tuple(sorted(variables)), ()))
        else:
            remaining_quads.extend(quads)
    return replace(template, quads=tuple(remaining_quads)), fragments


def fill_template(
    template: QuadTemplate, solutions: Iterable[Mapping[str, Term | None]], default_graph: GraphName
) -> Iterator[Quad]:
    """Yield the quads of a template for all solutions, in any order and possibly with repetitions."""
    remainder, fragments = split_template(template)
    combinations: set[tuple[object, ...]] = set()
    for solution in solutions:
        yield from remainder.instantiate_quads(solution, default_graph)
        for fragment in fragments:
            combination = (fragment.variables, *map(solution.get, fragment.variables))
            if combination in combinations:
                continue
            if len(combinations) >= _MAX_REMEMBERED_COMBINATIONS:
                combinations.clear()
            combinations.add(combination)
            yield from fragment.instantiate_quads(solution, default_graph)


def serialize_insert_template(
    template: QuadTemplate, blank_prefix: str, with_graph: NamedNode | None
) -> tuple[str, list[str]]:
    """Return the INSERT clause for a dry run, and the operations that must directly follow the clause's own.

    Oxigraph, too, fills a whole template for each solution. So in place of a shared fragment, the clause writes the
    values of the fragment's variables to a scratch graph, from which a later operation selects the distinct ones.
    """
    remainder, fragments = split_template(template)
    blocks = [remainder.to_sparql(blank_prefix)]
    operations = []
    with_clause = "" if with_graph is None else f"WITH {with_graph}"
    for index, fragment in enumerate(fragments):
        variables = [f"?{name}" for name in fragment.variables]
        properties = [f"<urn:part:{index}:{position}> {term}" for position, term in enumerate(variables or ["1"])]
        block = f"GRAPH {_SCRATCH_GRAPH} {{ [] {' ; '.join(properties)} }}"
        blocks.append(block)
        select = f"SELECT DISTINCT {' '.join(variables) or '(1 AS ?solution)'} {{ {block} }}"
        operations.append(f"{with_clause} INSERT {{ {fragment.to_sparql('')} }} WHERE {{ {select} }}")
    if fragments:
        operations.append(f"DROP SILENT GRAPH {_SCRATCH_GRAPH}")
    return f"INSERT {{ {' '.join(blocks)} }}", operations
