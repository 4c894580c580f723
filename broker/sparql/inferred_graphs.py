"""The rewrite for `inference.hide_derived`, after which `GRAPH ?g` matches no graph of inferred triples.

Each `GRAPH ?g` gets a FILTER in its own group. Every solution of that group binds `?g` to the name of the graph, so the
filter removes exactly the matches in those graphs. The dataflow and Oxigraph both evaluate the rewritten text, and
know nothing of the setting.

A request that lists its named graphs is left alone, because a variable then matches only graphs that the request names.
"""

from __future__ import annotations

from dataclasses import replace
from itertools import pairwise

from triplewire.broker.model import Query
from triplewire.broker.model.derived_graphs import INFERRED_GRAPH

from .lexer import replace_text_spans, tokens
from .long_texts import contains_any


def hide_inferred_graphs(query: Query) -> Query:
    """Return a query whose variables match no graph of inferred triples. That is `query` itself if it already is."""
    if query.sees_inferred_graphs or query.named_graphs:
        return query
    text = add_graph_filters(query.sparql)
    return query if text is query.sparql else replace(query, sparql=text)


def add_graph_filters(text: str) -> str:
    """Rewrite a query or a WHERE clause, which may be invalid. Return `text` itself if it needs no further filter."""
    if not contains_any(text, "GRAPH"):
        return text
    changes = []
    is_in_service, service_depth = False, 0
    for token, following in pairwise(tokens(text)):
        if is_in_service:  # another endpoint evaluates this pattern
            service_depth += (token.text == "{") - (token.text == "}")
            is_in_service = token.text != "}" or service_depth > 0
        elif token.is_keyword("SERVICE"):
            is_in_service = True
        elif token.is_keyword("NAMED"):
            return text
        elif token.is_keyword("GRAPH") and following.kind == "variable":
            graph_filter = _format_filter(following.text)
            if not text.endswith(graph_filter, 0, token.start_offset):
                changes.append((token.start_offset, token.start_offset, graph_filter))
    return replace_text_spans(text, changes) if changes else text


def _format_filter(variable: str) -> str:
    # The names with the prefix are a range of strings, because `;` follows `:`. The dataflow compares strings itself,
    # whereas it would ask Oxigraph for the STRSTARTS of each graph. STR fails for a blank node.
    name, start, end = f"STR({variable})", f'"{INFERRED_GRAPH.value}:"', f'"{INFERRED_GRAPH.value};"'
    return f" FILTER(COALESCE(IF({name} < {start}, !sameTerm({variable}, {INFERRED_GRAPH}), {name} >= {end}), true)) "
