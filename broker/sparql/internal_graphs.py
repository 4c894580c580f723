"""The rewrite after which `GRAPH ?g` matches no internal graph.

The internal graphs are those of inferred triples, which repeat triples of their sources, and that of triggers' marks.

Each `GRAPH ?g` gets a FILTER in its own group. Every solution of that group binds `?g` to the name of the graph, so the
filter removes exactly the matches in those graphs. The dataflow and Oxigraph both evaluate the rewritten text. It does
not depend on the settings, because a reload can turn inference on, and a follower has inferred triples without rules.

A request that lists its named graphs is left alone, because a variable then matches only graphs that the request names.

The filter can double the time of a scan. So it is skipped when an evaluation starts, if the store has no such graph.
"""

from __future__ import annotations

import re
from dataclasses import replace
from functools import cache
from itertools import pairwise

from triplewire.broker.model import Query
from triplewire.broker.model.derived_graphs import HANDLED_GRAPH, INFERRED_GRAPH
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

from .lexer import replace_text_spans, tokens
from .long_texts import iter_chunks

_MAY_HAVE_GRAPH_VARIABLE = re.compile(r"GRAPH\s*+(?:[?$#]|\Z)")
_END_OF_NAMES = f'"{INFERRED_GRAPH.value};"'
_MAX_CHECKED_GRAPHS = 500  # listing more would noticeably delay a small query


def hide_internal_graphs(query: Query) -> Query:
    """Return a query whose variables match no internal graph. That is `query` itself if it already is."""
    if query.sees_internal_graphs or query.named_graphs:
        return query
    text = add_graph_filters(query.sparql)
    return query if text is query.sparql else replace(query, sparql=text)


def add_graph_filters(text: str) -> str:
    """Rewrite a query or a WHERE clause, which may be invalid. Return `text` itself if it needs no further filter."""
    if not any(_MAY_HAVE_GRAPH_VARIABLE.search(chunk.upper()) for chunk in iter_chunks(text)):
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
            graph_filter = f" FILTER({_format_condition(following.text)}) "
            if not text.endswith(graph_filter, 0, token.start_offset):
                changes.append((token.start_offset, token.start_offset, graph_filter))
    return replace_text_spans(text, changes) if changes else text


def skip_needless_filters(text: str, store: OxigraphStore) -> str:
    """Disable the filters in a translated query, if the store is sure to have no internal graph."""
    if _END_OF_NAMES not in text:
        return text
    for count, graph in enumerate(store.named_graphs()):
        if count == _MAX_CHECKED_GRAPHS or graph.value.startswith((INFERRED_GRAPH.value, HANDLED_GRAPH.value)):
            return text
    return _compile_translated_condition().sub("true", text)


@cache
def _compile_translated_condition() -> re.Pattern[str]:
    """Return an expression that matches the condition of a filter, with any variable and any spacing."""
    parts = [
        r"\?\S+" if token.kind == "variable" else re.escape(token.text) for token in tokens(_format_condition("?g"))
    ]
    return re.compile(" ?".join(parts), re.IGNORECASE)


def _format_condition(variable: str) -> str:
    # The names with the prefix are a range of strings, because `;` follows `:`. The dataflow compares strings itself,
    # whereas it would ask Oxigraph for the STRSTARTS of each graph. STR fails for a blank node.
    name, start, end = f"STR({variable})", f'"{INFERRED_GRAPH.value}:"', _END_OF_NAMES
    is_other = f"!sameTerm({variable}, {INFERRED_GRAPH}) && !sameTerm({variable}, {HANDLED_GRAPH})"
    return f"COALESCE(IF({name} < {start}, {is_other}, {name} >= {end}), true)"
