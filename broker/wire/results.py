"""Encoder and decoder for the SPARQL 1.1 Query Results JSON Format, as used in SEPA's notifications.

Query responses use Oxigraph's writer. Notifications need this module, because their rows are Python objects.
"""

from __future__ import annotations

import io
import json
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from itertools import chain, islice
from json.encoder import encode_basestring
from reprlib import repr as shortened
from typing import Any

from pyoxigraph import BaseDirection, BlankNode, DefaultGraph, Literal, NamedNode, Quad, Triple

from triplewire.broker.errors import ProtocolError
from triplewire.broker.model import Bindings, BindingsDelta, QuadDelta, Row, Term
from triplewire.broker.runtime.memory import MAX_UNCHECKED_TEXT_BYTES, Purpose, require_memory
from triplewire.broker.sparql.sort_keys import SortColumn, encode_sort_key, find_sort_columns
from triplewire.broker.values.namespaces import XSD_STRING

from .lenient_terms import create_lenient_iri, create_lenient_language_string

_DEFAULT_GRAPH = NamedNode("urn:x-arq:DefaultGraphNode")
# The column in which a decoded notification has its sort keys. No SPARQL variable has this name.
SORT_KEY_COLUMN = "#key"

# Successive small deltas repeat most of their terms: a removed row was added earlier, and several queries show the same
# change. The cache is emptied when it is full, which costs less than tracking its use. Threads share it without a lock,
# because each operation on it is atomic.
MAX_CACHED_TERMS = 8192
MAX_CACHED_TERM_CHARS = 256
# The terms of larger deltas, such as initial results, would only displace the others.
MAX_ROWS_FOR_TERM_CACHE = 256
_ELEMENTS_PER_PIECE = 64
_json_by_term: dict[Term, str] = {}


def encode_term(term: Term) -> str:
    """Encode an RDF term as a Results JSON object (section 3.2.2; triple terms and directions as in 1.2)."""
    if isinstance(term, NamedNode):
        return f'{{"type":"uri","value":{_quote_json(term.value)}}}'
    if isinstance(term, Literal):
        return _encode_literal(term)
    if isinstance(term, BlankNode):
        return f'{{"type":"bnode","value":{_quote_json(term.value)}}}'
    return _encode_triple(term)


def _encode_triple(term: Triple) -> str:
    parts: list[str] = []
    object_: Term = term
    while isinstance(object_, Triple):  # Not recursive: updates can nest stored terms to any depth.
        subject = encode_term(object_.subject)
        predicate = encode_term(object_.predicate)
        parts.append(f'{{"type":"triple","value":{{"subject":{subject},"predicate":{predicate},"object":')
        object_ = object_.object
    return "".join(parts) + encode_term(object_) + "}}" * len(parts)


def _encode_literal(term: Literal) -> str:
    value = _quote_json(term.value)
    if term.language is not None:
        direction = f',"its:dir":{_quote_json(str(term.direction))}' if term.direction is not None else ""
        return f'{{"type":"literal","value":{value},"xml:lang":{_quote_json(term.language)}{direction}}}'
    datatype = term.datatype.value
    if datatype == XSD_STRING:
        return f'{{"type":"literal","value":{value}}}'
    return f'{{"type":"literal","value":{value},"datatype":{_quote_json(datatype)}}}'


# Non-ASCII characters are not escaped: the output is UTF-8, and escapes would make Georgian text six times as long.
_quote_json = encode_basestring


def decode_term(value: Any) -> Term:
    """Decode a Results JSON object into an RDF term. An invalid IRI is kept, because a remote store can hold one.

    Raises:
        ProtocolError: The object is not a valid term.
    """
    enclosing_triples: list[tuple[Any, Any]] = []
    try:
        while value["type"] == "triple":
            parts = value["value"]
            enclosing_triples.append(
                (_decode_non_triple_term(parts["subject"]), _decode_non_triple_term(parts["predicate"]))
            )
            value = parts["object"]
        term: Term = _decode_non_triple_term(value)
        for subject, predicate in reversed(enclosing_triples):
            term = Triple(subject, predicate, term)  # The constructor validates the terms.
    except (KeyError, TypeError, ValueError) as error:
        raise ProtocolError(f"not an RDF term in Results JSON: {shortened(value):.100}") from error
    return term


def _decode_non_triple_term(value: Any) -> NamedNode | BlankNode | Literal:
    kind, text = value["type"], value["value"]
    if not isinstance(text, str):
        raise TypeError(text)
    if kind == "uri":
        return create_lenient_iri(text)
    if kind == "bnode":
        return _decode_blank_node(text)
    if kind in {"literal", "typed-literal"}:
        return _decode_literal(text, value)
    raise ValueError(kind)


def _decode_blank_node(label: str) -> BlankNode:
    try:
        return BlankNode(label)
    except ValueError:  # Virtuoso uses labels like `nodeID://b10001`.
        return BlankNode(f"x{label.encode().hex()}")


def _decode_literal(text: str, value: dict[str, str]) -> Literal:
    language = value.get("xml:lang")
    if language is not None:
        if direction := value.get("its:dir"):
            return Literal(text, language=language, direction=BaseDirection(direction))
        return create_lenient_language_string(text, language)
    datatype = value.get("datatype")
    return Literal(text, datatype=create_lenient_iri(datatype)) if datatype is not None else Literal(text)


@lru_cache(maxsize=4096)
def _encode_results_json_head(variables: tuple[str, ...]) -> tuple[str, tuple[str, ...]]:
    """Return the JSON text that precedes the rows, and the object key for each variable."""
    names = [_quote_json(name) for name in variables]
    head = f'{{"head":{{"vars":[{",".join(names)}]}},"results":{{"bindings":['
    return head, tuple(f"{name}:" for name in names)


def encode_rows(variables: tuple[str, ...], rows: Iterable[Row]) -> str:
    """Encode rows as a Results JSON document. Unbound variables are omitted from their row (section 3.2.1)."""
    head, keys = _encode_results_json_head(variables)
    return f"{head}{','.join([_encode_row(keys, row) for row in rows])}]}}}}"


def _encode_row(keys: tuple[str, ...], row: Row) -> str:
    members = [key + encode_term(term) for key, term in zip(keys, row, strict=True) if term is not None]
    return f"{{{','.join(members)}}}"


def encode_added_and_removed_rows(delta: BindingsDelta) -> bytes:
    """Encode a change of query results as the JSON members `addedResults` and `removedResults` of a notification.

    Sort columns become the members `addedKeys` and `removedKeys`. The result is cached on `delta`.

    Raises:
        NotEnoughMemory: The text does not fit.
    """
    if not delta.encoded:
        if len(delta.added) + len(delta.removed) > MAX_ROWS_FOR_TERM_CACHE:
            delta.encoded.append(_collect_text(_encode_large_delta(delta)))
            return delta.encoded[0]
        if sort_columns := find_sort_columns(delta.vars):
            added = _encode_bag_and_keys(delta.vars, delta.added, sort_columns, "addedKeys")
            removed = _encode_bag_and_keys(delta.vars, delta.removed, sort_columns, "removedKeys")
        else:
            added = _encode_bag(delta.vars, delta.added.items())
            removed = _encode_bag(delta.vars, delta.removed.items())
        delta.encoded.append(f'"addedResults":{added},"removedResults":{removed}'.encode())
    return delta.encoded[0]


def _encode_large_delta(delta: BindingsDelta) -> Iterator[str]:
    """Yield the text of `encode_added_and_removed_rows` in pieces."""
    sort_columns = find_sort_columns(delta.vars)
    width = len(delta.vars) - len(sort_columns)
    head, keys = _encode_results_json_head(delta.vars[:width])
    for separator, side, bag in (("", "added", delta.added), (",", "removed", delta.removed)):
        yield f'{separator}"{side}Results":{head}'
        yield from _join_in_pieces(_encode_row(keys, row[:width]) for row in bag.elements())
        yield "]}}"
        if sort_columns:
            yield f',"{side}Keys":['
            yield from _join_in_pieces(f'"{encode_sort_key(row, sort_columns)}"' for row in bag.elements())
            yield "]"


def _join_in_pieces(elements: Iterator[str]) -> Iterator[str]:
    """Yield the inside of a JSON array in pieces."""
    separator = ""
    while piece := ",".join(islice(elements, _ELEMENTS_PER_PIECE)):
        yield separator + piece
        separator = ","


def _collect_text(pieces: Iterable[str]) -> bytes:
    """Join pieces as UTF-8, with little more memory than the result takes. Raise NotEnoughMemory if that is lacking."""
    buffer = io.BytesIO()
    for piece in pieces:
        if buffer.tell() > MAX_UNCHECKED_TEXT_BYTES:
            require_memory(buffer.tell() // 8, Purpose.RESULTS)  # the buffer grows by an eighth
        buffer.write(piece.encode())
    return buffer.getvalue()


def require_memory_to_send(text: bytes) -> None:
    """Raise NotEnoughMemory unless there is room for the copies of a text in a message, a frame and a write buffer."""
    if len(text) > MAX_UNCHECKED_TEXT_BYTES:
        require_memory(3 * len(text), Purpose.RESULTS)


def _encode_bag_and_keys(
    variables: tuple[str, ...], bag: Counter[Row], sort_columns: Sequence[SortColumn], keys_member: str
) -> str:
    """Encode a bag of rows without their sort columns, followed by a member with their sort keys."""
    width = len(variables) - len(sort_columns)
    results = _encode_bag(variables[:width], [(row[:width], count) for row, count in bag.items()])
    keys = ",".join([f'"{encode_sort_key(row, sort_columns)}"' for row in bag.elements()])
    return f'{results},"{keys_member}":[{keys}]'


def _encode_bag(variables: tuple[str, ...], bag: Collection[tuple[Row, int]]) -> str:
    """Encode rows with their multiplicities as `encode_rows` does, but take their terms from the cache."""
    head, keys = _encode_results_json_head(variables)
    encoded: list[str] = []
    for row, count in bag:
        members = []
        for index, term in enumerate(row):
            if term is not None:
                members.append(keys[index] + (_json_by_term.get(term) or _encode_and_cache_term(term)))
        encoded += [f"{{{','.join(members)}}}"] * count
    return f"{head}{','.join(encoded)}]}}}}"


def _encode_and_cache_term(term: Term) -> str:
    text = encode_term(term)
    if len(text) <= MAX_CACHED_TERM_CHARS:
        if len(_json_by_term) >= MAX_CACHED_TERMS:
            _json_by_term.clear()
        _json_by_term[term] = text
    return text


def decode_bindings(document: Any) -> Bindings:
    """Decode the rows of a Results JSON document. An ASK result becomes one row with the variable `boolean`.

    Raises:
        ProtocolError: The document is not Results JSON.
    """
    if not isinstance(document, dict):
        raise ProtocolError("SPARQL results must be a JSON object")
    if isinstance(document.get("boolean"), bool):
        return Bindings(("boolean",), ((Literal(document["boolean"]),),))
    try:
        variables = document["head"].get("vars", [])
        json_rows = document["results"]["bindings"]
    except (KeyError, TypeError, AttributeError) as error:
        raise ProtocolError("SPARQL results must have head.vars and results.bindings") from error
    if not isinstance(variables, list) or not all(isinstance(name, str) and name for name in variables):
        raise ProtocolError("head.vars must be an array of names")
    if not isinstance(json_rows, list) or not all(isinstance(row, dict) for row in json_rows):
        raise ProtocolError("results.bindings must be an array of objects")
    rows = (tuple(decode_term(row[name]) if name in row else None for name in variables) for row in json_rows)
    return Bindings(tuple(variables), tuple(rows))


def decode_added_and_removed_rows(notification: dict[str, Any]) -> BindingsDelta:
    """Decode the added and removed rows of a notification. An empty object, as older brokers send, means no rows.

    Sort keys become a last column, `SORT_KEY_COLUMN`.

    Raises:
        ProtocolError: `addedResults` or `removedResults` is missing or is not Results JSON.
    """
    sides: list[Bindings] = []
    for field_name in ("addedResults", "removedResults"):
        results = notification.get(field_name)
        if results is None:
            raise ProtocolError(f"a notification must have {field_name}")
        sides.append(decode_bindings(results) if results else Bindings((), ()))
    added, removed = sides
    if added.vars and removed.vars and added.vars != removed.vars:
        raise ProtocolError("addedResults and removedResults must have the same head.vars")
    if "addedKeys" in notification:
        added = _append_sort_keys(added, notification["addedKeys"])
        removed = _append_sort_keys(removed, notification.get("removedKeys"))
    return BindingsDelta(added.vars or removed.vars, Counter(added.rows), Counter(removed.rows))


def _append_sort_keys(results: Bindings, keys: Any) -> Bindings:
    try:
        rows = tuple((*row, Literal(key)) for row, key in zip(results.rows, keys, strict=True))
    except (TypeError, ValueError) as error:
        raise ProtocolError("a notification with sort keys must have one for each row") from error
    return Bindings((*results.vars, SORT_KEY_COLUMN), rows)


def parse_results(data: bytes | str) -> Bindings:
    """Parse the text of a Results JSON document into rows.

    Raises:
        ProtocolError: The text is not Results JSON.
    """
    try:
        return decode_bindings(json.loads(data))
    except ProtocolError:
        raise
    except (ValueError, RecursionError) as error:  # JSON and UTF-8 errors are both ValueErrors.
        raise ProtocolError(f"SPARQL results must be JSON: {error}") from error


def encode_named_terms(solutions: Iterable[Mapping[str, Term]]) -> str:
    """Encode mappings from names to terms as a JSON array, like the `bindings` of Results JSON."""
    objects = (
        ",".join(f"{_quote_json(name)}:{encode_term(term)}" for name, term in terms.items()) for terms in solutions
    )
    return f"[{','.join(f'{{{members}}}' for members in objects)}]"


def decode_named_terms(value: Any) -> tuple[dict[str, Term], ...]:
    """Decode the output of `encode_named_terms`. Anything else counts as empty, because it only explains an error."""
    try:
        return tuple({name: decode_term(term) for name, term in terms.items()} for terms in value)
    except (AttributeError, TypeError, ProtocolError):
        return ()


def encode_quad_delta(delta: QuadDelta) -> str:
    """Encode the quads that an update added and removed as JSON, in the format of the SEPA broker ("AR quads").

    The format is ``{"added":[{"graph":{..},"subject":{..},"predicate":{..},"object":{..}}],"removed":[..]}``.
    The default graph has the name that Jena uses for it.

    Raises:
        NotEnoughMemory: The text does not fit, with the copies that a response makes of it.
    """
    added, removed = (_join_in_pieces(map(_encode_quad, quads)) for quads in (delta.inserted, delta.deleted))
    text = _collect_text(chain(['{"added":['], added, ['],"removed":['], removed, ["]}"]))
    require_memory_to_send(text)
    return text.decode()


def encode_changed_quad_counts(delta: QuadDelta) -> str:
    """Encode the numbers of added and removed quads as a JSON object."""
    return f'{{"added":{len(delta.inserted)},"removed":{len(delta.deleted)}}}'


def encode_quads(quads: Iterable[Quad]) -> str:
    """Encode quads as one of the JSON arrays of `encode_quad_delta`."""
    return f"[{','.join(map(_encode_quad, quads))}]"


def _encode_quad(quad: Quad) -> str:
    graph = _DEFAULT_GRAPH if isinstance(quad.graph_name, DefaultGraph) else quad.graph_name
    parts = {"graph": graph, "subject": quad.subject, "predicate": quad.predicate, "object": quad.object}
    return "{" + ",".join(f'"{name}":{encode_term(term)}' for name, term in parts.items()) + "}"
