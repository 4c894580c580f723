"""The workarounds for property paths: alternatives, negated sets, paths of length zero, and `+` inside `GRAPH ?g`.

`:gas|:power` matches a pair of nodes twice if both predicates link them (SPARQL 1.1 Query, 18.4), and so does
`!:water`. Oxigraph returns such a pair once. So an alternative is written as a UNION, and a negated set as a pattern
with a *hidden* variable for its predicate. Under `*`, `+` and `?`, each pair does count once, so the path stays.

`:Sensor rdfs:subClassOf* ?class` has the solution `:Sensor`, whatever the data is (SPARQL 1.1 Query, 18.5). Oxigraph
finds it only if some triple has `:Sensor` as its subject or object. So a second branch supplies it otherwise:

    { :Sensor rdfs:subClassOf* ?class }
    UNION { VALUES ?class { :Sensor } FILTER NOT EXISTS { { :Sensor ?p ?o } UNION { ?o ?p :Sensor } } }

Most such paths need no rewrite, because another triple pattern requires one of their ends to be in the data.

If both ends of `:p+` are known but its graph is not, Oxigraph returns a match once for each first step that leads to
it. It removes the duplicates of an alternative, so the path becomes `:p+|:absent`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass

from triplewire.broker.sparql.placeholders import ABSENT_IRI
from triplewire.broker.sparql.tree import (
    AlternativePath,
    Constant,
    InversePath,
    NegatedPropertySet,
    PredicatePath,
    PropertyPath,
    RepeatedPath,
    SequencePath,
    SubjectOrObject,
    TermKind,
    Triple,
    list_alternatives,
    split_sequence_path,
)

from .graphs import MATCH_ACTIVE_GRAPH
from .patterns import GroupContext, format_triple

_ABSENT_PREDICATE = PredicatePath(Constant(TermKind.IRI, ABSENT_IRI))


def may_match_absent_constant(triple: Triple, graph_nodes: Collection[SubjectOrObject]) -> bool:
    """Check whether a pattern has a solution that Oxigraph misses, given ends that are known to be in the data."""
    subject, path, object_ = triple
    ends = (subject, object_)
    return (
        _matches_any_constant(path)
        and any(isinstance(end, Constant) for end in ends)
        and all(isinstance(end, Constant) or (isinstance(end, str) and not end.startswith("_:")) for end in ends)
        and not any(end in graph_nodes for end in ends)
    )


def _matches_any_constant(path: PropertyPath) -> bool:
    match path:
        case RepeatedPath(inner, allows_zero_length):
            return allows_zero_length or _matches_any_constant(inner)
        case InversePath(inner):
            return _matches_any_constant(inner)
        case AlternativePath(paths):
            return any(map(_matches_any_constant, paths))
    return False  # the steps of a sequence are joined by variables, which match only nodes of the graph


def needs_union_or_filter(path: PropertyPath) -> bool:
    """Check whether a path has an alternative or a negated set whose matches all count."""
    match path:
        case InversePath(inner):
            return needs_union_or_filter(inner)
        case SequencePath(steps):
            return any(map(needs_union_or_filter, steps))
    return isinstance(path, AlternativePath | NegatedPropertySet)


def needs_path_workaround(triple: Triple, context: GroupContext) -> bool:
    """Check whether `PathWriter` changes a pattern."""
    path = triple[1]
    return (
        needs_union_or_filter(path)
        or may_match_absent_constant(triple, context.graph_nodes)
        or _avoid_duplicates(path, context) != path
    )


def _avoid_duplicates(path: PropertyPath, context: GroupContext) -> PropertyPath:
    if not isinstance(context.graph_name, str):
        return path
    match path:
        case RepeatedPath(allows_zero_length=False):
            return AlternativePath((path, _ABSENT_PREDICATE))
        case InversePath(inner):
            return InversePath(_avoid_duplicates(inner, context))
        case SequencePath(steps):
            return SequencePath(tuple(_avoid_duplicates(step, context) for step in steps))
    return path


@dataclass(frozen=True, slots=True)
class PathWriter:
    """A writer of one group's triple patterns, with the workarounds for their paths.

    Attributes:
        context: The context of the group.
        format_blank_node: A function that returns the text for a blank node. If a path `needs_union_or_filter`, that
            must be a variable, because two groups cannot share a blank node.
        new_names: The names for hidden variables.
        new_nodes: The labels for the inner nodes of sequence paths.
        records_branches: Whether a hidden variable records the branch of each UNION, so that DISTINCT keeps all.
    """

    context: GroupContext
    format_blank_node: Callable[[str], str]
    new_names: Iterator[str]
    new_nodes: Iterator[str]
    records_branches: bool = False

    def format_triples(self, triples: Iterable[Triple]) -> str:
        """Write a basic graph pattern."""
        plain, groups = [], []
        for triple in self._split_sequences(triples):
            subject, path, object_ = triple
            if alternatives := list_alternatives(path):
                groups.append(self._format_union([(subject, alternative, object_) for alternative in alternatives]))
            elif isinstance(path, NegatedPropertySet):
                groups.append(self._format_negated_set(subject, path, object_))
            else:
                text = format_triple((subject, _avoid_duplicates(path, self.context), object_), self.format_blank_node)
                if may_match_absent_constant(triple, self.context.graph_nodes):
                    branch = _format_absent_constant_branch(triple, self.context, self.new_names)
                    groups.append(f"{{ {text} }} UNION {{ {branch} }}")
                else:
                    plain.append(f"{text} .")
        return " ".join(plain + groups)

    def _split_sequences(self, triples: Iterable[Triple]) -> Iterator[Triple]:
        for triple in triples:
            if self.records_branches or needs_union_or_filter(triple[1]):
                yield from split_sequence_path(triple, self.new_nodes)
            else:
                yield triple

    def _format_union(self, triples: Sequence[Triple]) -> str:
        branches = [self.format_triples([triple]) for triple in triples]
        if self.records_branches:
            name = next(self.new_names)
            branches = [f"{branch} BIND ( {number} AS ?{name} )" for number, branch in enumerate(branches)]
        return " UNION ".join(f"{{ {branch} }}" for branch in branches)

    def _format_negated_set(self, subject: SubjectOrObject, path: NegatedPropertySet, object_: SubjectOrObject) -> str:
        name = next(self.new_names)
        pattern = format_triple((subject, PredicatePath(name), object_), self.format_blank_node)
        excluded = " , ".join(predicate.text for predicate in path.forward_predicates)
        return f"{{ {pattern} FILTER ( ?{name} NOT IN ( {excluded} ) ) }}"


def _format_absent_constant_branch(triple: Triple, context: GroupContext, new_names: Iterator[str]) -> str:
    constant, other = (triple[0], triple[2]) if isinstance(triple[0], Constant) else (triple[2], triple[0])
    assert isinstance(constant, Constant), "see may_match_absent_constant"
    if isinstance(other, Constant):
        match_other = f"FILTER ( SAMETERM( {other.text} , {constant.text} ) )"
    elif other in context.lateral_variables:
        match_other = f"FILTER ( SAMETERM( ?{other} , {constant.text} ) )"
    else:
        match_other = f"VALUES ?{other} {{ {constant.text} }}"
    predicate, node = f"?{next(new_names)}", f"?{next(new_names)}"
    return (
        f"{'' if context.graph_name is None else MATCH_ACTIVE_GRAPH} {match_other} FILTER NOT EXISTS "
        f"{{ {{ {constant.text} {predicate} {node} }} UNION {{ {node} {predicate} {constant.text} }} }}"
    )
