"""The roles of a trigger's variables that let its runs be batched, or keep it from causing itself."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence

from pyoxigraph import NamedNode, Variable

from triplewire.broker.sparql import tree
from triplewire.broker.sparql.parser import ParsedSparql
from triplewire.broker.update.operations import ModifyOperation
from triplewire.spu.analysis.analysis import QueryAnalysis
from triplewire.spu.analysis.occurrence import AnalyzedTriplePattern

from .binds import find_changing_binds


def find_replaced_variables(
    parsed: ParsedSparql[object], where: tree.GroupGraphPattern, operation: ModifyOperation
) -> set[str]:
    """Return the variables that the WHERE clause binds only so that their values can be deleted."""
    if operation.delete_template is None or operation.insert_template is None:
        return set()
    counts = _count_occurrences(parsed, where)
    names = set(operation.delete_template.variables).difference(operation.insert_template.variables)
    return {name for name in names if counts[name] == 1}


def find_star_variables(where: tree.GroupGraphPattern) -> set[Variable]:
    """Return the variables that occur in only one block of triple patterns, and not with a property path."""
    blocks = [node for node in tree.walk(where) if isinstance(node, tree.TriplesBlock)]
    counts = Counter(name for block in blocks for name in tree.variables_in_scope(block))
    for block in blocks:
        for triple in block.triple_patterns:
            if not tree.is_plain_triple_pattern(triple):
                counts.update(tree.variables_of_triple(triple))
    return {Variable(name) for name, count in counts.items() if count == 1 and not name.startswith("_:")}


def find_summed_variables(where: tree.GroupGraphPattern) -> set[str]:
    """Return the variables whose values can be computed from a SUM or an AVG."""
    assignments: list[tree.Bind | tree.Column] = []
    for node in tree.walk(where):
        if isinstance(node, tree.Bind):
            assignments.append(node)
        elif isinstance(node, tree.Select):
            assignments += node.columns
    names: set[str] = set()
    for _ in assignments:  # no chain is longer than the number of assignments
        for each in assignments:
            if each.expression is not None and _depends_on_sum(each.expression, names):
                names.add(each.variable)
    return names


def _depends_on_sum(expression: tree.Expression, summed_names: set[str]) -> bool:
    return bool(expression.called_function_names & {"SUM", "AVG"} or summed_names.intersection(expression.variables))


def find_accumulators(
    parsed: ParsedSparql[object], where: tree.GroupGraphPattern, operation: ModifyOperation, analysis: QueryAnalysis
) -> dict[str, AnalyzedTriplePattern]:
    """Return the *accumulators*, such as the old value of a counter, with the patterns whose objects they are.

    An accumulator's value is deleted, and otherwise only goes into templates and the last BINDs. So if that value is
    replaced by another, the solution with the other value holds too.
    """
    deleted_names = () if operation.delete_template is None else operation.delete_template.variables

    def find_pattern(triple: tree.Triple, bound_names: set[str]) -> Iterator[tuple[str, AnalyzedTriplePattern]]:
        subject, _, name = triple
        if (
            isinstance(name, str)
            and name in deleted_names
            and tree.is_plain_triple_pattern(triple)
            and (not isinstance(subject, str) or subject in bound_names)
            and _decides_no_condition(parsed, where, name)
        ):
            for pattern in analysis.triple_patterns:
                is_one_property = isinstance(pattern.predicate, NamedNode) and pattern.graphs.is_single_graph
                if pattern.object == Variable(name) and pattern.subject is not None and is_one_property:
                    yield name, pattern

    accumulators: dict[str, AnalyzedTriplePattern] = {}
    bound_names: set[str] = set()
    for element in where.elements:
        match element:
            case tree.TriplesBlock(triples):
                bound_names |= tree.variables_in_scope(element)
                accumulators.update(entry for triple in triples for entry in find_pattern(triple, bound_names))
            case tree.OptionalPattern(tree.GroupGraphPattern([tree.TriplesBlock(triples)])):
                entries = [entry for triple in triples for entry in find_pattern(triple, bound_names)]
                if len(entries) == len(triples):  # otherwise the other patterns decide whether it is bound
                    accumulators.update(entries)
    return accumulators


def _decides_no_condition(parsed: ParsedSparql[object], where: tree.GroupGraphPattern, name: str) -> bool:
    """Check that a variable is bound once, and that it and the values computed from it are used only in last BINDs."""
    binds = find_changing_binds(where, [name])
    counts = _count_occurrences(parsed, where, [bind.expression for bind in binds])
    return counts[name] == 1 and all(counts[bind.variable] == 1 for bind in binds)


def _count_occurrences(
    parsed: ParsedSparql[object], where: tree.GroupGraphPattern, left_out: Sequence[tree.Expression] = ()
) -> Counter[str]:
    return Counter(
        token.text[1:]
        for token in parsed.variable_tokens
        if token.start_offset > where.start_offset
        and not any(part.start_offset <= token.start_offset < part.end_offset for part in left_out)
    )
