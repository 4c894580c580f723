"""Query analysis for a remote store, which can rely only on behavior that the SPARQL standard defines.

DESCRIBE, extension functions and triple terms differ between engines. So does whether the default graph
includes the named graphs, unless the settings say that the graphs are separate. Property functions and virtual
graphs look like ordinary IRIs, but read other triples than they name.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace

from pyoxigraph import NamedNode

from triplewire.broker.model import Query, QueryForm
from triplewire.broker.sparql.tree import FunctionCall, TreeNode, walk
from triplewire.broker.values.namespaces import VIRTUAL_GRAPH_PREFIXES

from .analysis import QueryAnalysis, analyze_query
from .reasons import FullEvaluationReason

_PROPERTY_FUNCTION_PREFIXES = (
    # Jena, with text:, list:, apf: and spatial:
    "http://jena.apache.org/",
    "http://jena.hpl.hp.com/ARQ/",
    "java:",
    "http://www.w3.org/2000/01/rdf-schema#member",
    # The relations that GeoSPARQL's query rewrite extension computes from geometries
    *(f"http://www.opengis.net/ont/geosparql#{family}" for family in ("sf", "eh", "rcc8")),
    # Blazegraph, GraphDB, RDF4J and Virtuoso
    "http://www.bigdata.com/",
    "http://www.ontotext.com/",
    "http://www.openrdf.org/contrib/lucenesail#",
    "bif:",
)


def analyze_query_for_remote_store(
    query: Query,
    base_iri: str | None = None,
    prefixes: Mapping[str, str] | None = None,
    *,
    separate_graphs: bool = False,
) -> QueryAnalysis:
    """Find out which writes can affect a query at a remote SPARQL endpoint, assuming only standard behavior.

    This never raises.
    """
    analysis = analyze_query(query, base_iri, prefixes, union_default_graph=not separate_graphs)
    if analysis.is_affected_by_every_write:
        return analysis
    reasons = tuple(_find_engine_specific_features(analysis))
    return (
        replace(
            analysis,
            nondeterminism_reasons=reasons,
            full_evaluation_reasons=(*analysis.full_evaluation_reasons, *reasons),
        )
        if reasons
        else analysis
    )


def _find_engine_specific_features(analysis: QueryAnalysis) -> list[FullEvaluationReason]:
    reasons = []
    if analysis.form is QueryForm.DESCRIBE:
        reasons.append(FullEvaluationReason.REMOTE_DESCRIBE)
    if analysis.syntax_extensions:
        reasons.append(FullEvaluationReason.REMOTE_TRIPLE_TERMS)
    # In the tree of the shape, the IRI of a cast is a placeholder. Only the query's own tree tells a cast from an
    # extension.
    if _calls_extension_function(analysis.walk_syntax_tree()) and _calls_extension_function(
        walk(analysis.parse().syntax_tree)
    ):
        reasons.append(FullEvaluationReason.REMOTE_EXTENSION_FUNCTION)
    patterns = analysis.triple_patterns
    if _has_iri_with_prefix((pattern.predicate for pattern in patterns), _PROPERTY_FUNCTION_PREFIXES):
        reasons.append(FullEvaluationReason.REMOTE_PROPERTY_FUNCTION)
    graphs = (graph for pattern in patterns for graph in pattern.graphs.named_graphs or ())
    if _has_iri_with_prefix(graphs, VIRTUAL_GRAPH_PREFIXES):
        reasons.append(FullEvaluationReason.REMOTE_VIRTUAL_GRAPH)
    return reasons


def _has_iri_with_prefix(terms: Iterable[object], prefixes: tuple[str, ...]) -> bool:
    return any(isinstance(term, NamedNode) and term.value.startswith(prefixes) for term in terms)


def _calls_extension_function(nodes: Iterable[TreeNode]) -> bool:
    return any(isinstance(node, FunctionCall) and node.is_extension_function for node in nodes)
