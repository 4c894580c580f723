"""The dataset parameters for an endpoint that has no default graph of its own, such as Virtuoso."""

from __future__ import annotations

from triplewire.broker.errors import SparqlSyntaxError
from triplewire.broker.sparql.lexer import tokens
from triplewire.broker.sparql.parser import parse_query, parse_update
from triplewire.broker.sparql.texts import iris_of, is_update
from triplewire.broker.sparql.tree import Constant, ModifyUpdate


def default_dataset(sparql: str, default_graph: str) -> list[tuple[str, str]]:
    """Build the protocol parameters that make `default_graph` the default graph of a query or an update.

    Once a dataset is given, Virtuoso finds no named graph outside it, so the graphs that the text names are listed too. There
    are no parameters if the text has its own dataset, or if it uses both `GRAPH <iri>` and `GRAPH ?variable`.
    """
    try:
        has_dataset, names = _dataset_and_graphs(sparql)
    except SparqlSyntaxError:  # perhaps the endpoint's own dialect
        has_dataset, names = any(token.is_word("FROM", "USING", "GRAPH") for token in tokens(sparql)), []
    graphs = iris_of(name for name in names if isinstance(name, Constant))
    if has_dataset or (graphs and any(isinstance(name, str) for name in names)):
        return []
    return [("default-graph-uri", default_graph), *(("named-graph-uri", graph) for graph in graphs)]


def _dataset_and_graphs(sparql: str) -> tuple[bool, list[str | Constant]]:
    if is_update(sparql):
        update = parse_update(sparql)
        modifying = [operation for operation in update.root if isinstance(operation, ModifyUpdate)]
        return any(operation.using or operation.using_named for operation in modifying), update.graph_names
    query = parse_query(sparql)
    return bool(query.root.default_graphs or query.root.named_graphs), query.graph_names
