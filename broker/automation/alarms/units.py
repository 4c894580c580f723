"""Where the dataset has the unit and the quantity of a rule's `value`.

A wrong unit is worse than none, and a sensor's unit says nothing about its battery level or about a computed column. So
a value has a unit only if the query reads it in one of these two ways, in any one namespace::

    ?sensor ex:value ?value                                              # the unit is the sensor's ex:unit
    ?sensor ex:reading [ ex:property ex:temperature ; ex:value ?value ]  # the unit is the reading's ex:unit
"""

from __future__ import annotations

from collections.abc import Container, Iterator

from triplewire.broker.sparql import tree
from triplewire.broker.values.reading_vocabulary import find_vocabulary


def format_unit_triples(select: tree.Select, columns: Container[str], value: str, unit: str) -> str:
    """Return triple patterns that bind the variable `unit` for a row's variable `value`, or an empty string."""

    def format_known_node(node: tree.SubjectOrObject) -> str:
        if isinstance(node, tree.Constant):
            return node.text
        return f"?{node}" if isinstance(node, str) and node in columns else ""

    triples = list(_iter_required_triples(select))
    for holder, predicate, object_ in triples:
        vocabulary = find_vocabulary(predicate)
        if vocabulary is None or object_ != value.removeprefix("?"):
            continue
        has_unit, has_reading, has_property = (
            f"<{vocabulary.unit}>",
            f"<{vocabulary.reading}>",
            f"<{vocabulary.property}>",
        )
        if subject := format_known_node(holder):
            return f"{subject} {has_unit} {unit} ."
        sensor = quantity = ""
        for start, link, end in triples:
            if (link, end) == (has_reading, holder):
                sensor = format_known_node(start)
            elif (start, link) == (holder, has_property):
                quantity = format_known_node(end)
        if sensor and quantity:
            return f"{sensor} {has_reading} [ {has_property} {quantity} ; {has_unit} {unit} ] ."
    return ""


def find_quantities(select: tree.Select, variables: Container[str]) -> list[str]:
    """Return the IRIs that the query names for the quantities whose values it reads into `variables`."""
    triples = list(_iter_required_triples(select))
    nodes = []
    for holder, predicate, object_ in triples:
        vocabulary = find_vocabulary(predicate)
        if vocabulary is not None and object_ in variables:
            nodes += [end for start, link, end in triples if (start, link) == (holder, f"<{vocabulary.property}>")]
    terms = [term for node in nodes for term in _list_choices(select, node)]
    return [term.text[1:-1] for term in terms if isinstance(term, tree.Constant) and term.text.startswith("<")]


def _list_choices(select: tree.Select, node: tree.SubjectOrObject) -> list[tree.SubjectOrObject]:
    """Return the constants that VALUES and FILTERs name for a variable. Any other node stands for itself."""
    if not isinstance(node, str):
        return [node]
    choices: list[tree.SubjectOrObject] = []
    for element in select.written_where.elements:
        if isinstance(element, tree.Values):
            choices += [row[node] for row in element.rows or () if node in row]
        elif isinstance(element, tree.Filter) and element.expression.variables == {node}:
            choices += [part.constant for part in element.expression.subexpressions() if isinstance(part, tree.Term)]
    return choices


def _iter_required_triples(select: tree.Select) -> Iterator[tuple[tree.SubjectOrObject, str, tree.SubjectOrObject]]:
    for element in select.written_where.elements:
        if isinstance(element, tree.TriplesBlock):
            for subject, path, object_ in element.triple_patterns:
                if isinstance(path, tree.PredicatePath) and isinstance(path.predicate, tree.Constant):
                    yield subject, path.predicate.text, object_
