"""The check whether the query of a stream with `store_mode = "copy"` can match the triples of that copy."""

from __future__ import annotations

from collections.abc import Mapping

from pyoxigraph import NamedNode

from triplewire.broker.config import Config, StreamConfig
from triplewire.broker.sparql.tree import Constant, PredicatePath, TriplesBlock
from triplewire.gates.subscribers.internal_subscription import load_configured_query
from triplewire.spu.analysis.analysis import QueryAnalysis, analyze_query


def describe_self_reading_copy(config: Config, name: str, stream: StreamConfig, prefixes: Mapping[str, str]) -> str:
    """Return a warning if a stream's query can match the triples of its own copy, or else ""."""
    if stream.kind != "subscription" or stream.store_mode != "copy":
        return ""
    has_union_default_graph = config.sparql.union_default_graph
    if config.store.query_endpoint:
        has_union_default_graph = not config.store.endpoint_separate_graphs
    query = load_configured_query(f"streams.{name}", stream)
    analysis = analyze_query(query, config.sparql.base_iri, prefixes, union_default_graph=has_union_default_graph)
    graph = NamedNode(stream.store_graph)
    copied_predicates = _list_result_predicates(analysis)
    for pattern in analysis.triple_patterns:
        is_any_predicate = copied_predicates is None or not isinstance(pattern.predicate, NamedNode)
        if graph in pattern.graphs and (is_any_predicate or pattern.predicate in (copied_predicates or ())):
            return (
                f"streams.{name}.query can match its own copy in <{stream.store_graph}>, which then keeps triples that "
                "have left the data; name the graphs to read with FROM or FROM NAMED"
            )
    return ""


def _list_result_predicates(analysis: QueryAnalysis) -> list[object] | None:
    """Return the predicates of a CONSTRUCT query's template, or None if the results can have any."""
    tree = analysis.syntax_tree
    if tree is None or tree.construct_template is None:
        return None
    resolver = analysis.create_resolver()
    predicates: list[object] = []
    for block in tree.construct_template.elements:
        assert isinstance(block, TriplesBlock)
        for _, path, _ in block.triple_patterns:
            if not (isinstance(path, PredicatePath) and isinstance(path.predicate, Constant)):
                return None
            predicates.append(resolver.resolve_constant(path.predicate))
    return predicates
