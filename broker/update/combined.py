"""Joins the updates of several messages, or of the elements of one message, into one update."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from triplewire.broker.model import Elements, Update
from triplewire.broker.sparql.lexer import replace_text_spans, tokens
from triplewire.broker.sparql.prologue import end_of_declarations

from .split import SplitUpdateText


class SnapshotUpdateText(str):
    """The text of an update that joins the texts `before` and `elements`, which can be planned separately."""

    __slots__ = ("before", "elements")
    before: str
    elements: str


def build_element_update(elements: Elements, idempotency_key: str = "", author: str = "") -> Update:
    """Return the request for some elements.

    A remote store reads only the request's text. So a trial's text does nothing.
    """
    if elements.is_trial:
        return Update("INSERT DATA {}", elements=elements)
    update = combine_updates(elements.updates, elements.before)
    return Update(
        update.sparql,
        update.using_graphs,
        update.using_named_graphs,
        idempotency_key=idempotency_key,
        must_change=update.must_change,
        elements=elements,
        author=author,
    )


def select_elements(request: Update, elements: Elements, indexes: Sequence[int]) -> Update:
    """Return a copy of `request` for some of its elements, which must have times."""
    selection = elements._replace(
        updates=[elements.updates[index] for index in indexes],
        times=[elements.times[index] for index in indexes],
        message_sizes=(),
        declared=[elements.declared[index] for index in indexes] if elements.declared else (),
        outdated={position for position, index in enumerate(indexes) if index in elements.outdated},
    )
    return replace(request, sparql=combine_updates(selection.updates).sparql, elements=selection)


def combine_updates(updates: Sequence[Update], before: Update | None = None) -> Update:
    """Join updates filled in from the same template into one atomic update that applies them in order.

    `before` precedes them. It must not end with a semicolon, nor share a blank node label with the template.
    """
    if before is not None:
        if not updates:
            return before
        rest = combine_updates(updates)
        joined = SnapshotUpdateText(f"{before.sparql}\n;\n{rest.sparql}")
        joined.before = before.sparql
        joined.elements = rest.sparql
        return replace(rest, sparql=joined)
    if len(updates) == 1:
        return updates[0]
    texts = [update.sparql for update in updates]
    first = texts[0]
    split_texts = [text for text in texts if isinstance(text, SplitUpdateText)]
    is_split = len(split_texts) == len(texts)
    start, tail, label_count = _measure_text(first)
    if not is_split:  # only the values of a split text are never blank nodes
        label_count = 0
    combined = first[:start] + " ;\n".join(
        [_rename_blank_nodes(text[start : len(text) - tail], number, label_count) for number, text in enumerate(texts)]
    )
    if is_split:
        combined = SplitUpdateText(combined, [operation for text in split_texts for operation in text.operations])
    return replace(updates[0], sparql=combined)


def _measure_text(text: str) -> tuple[int, int, int]:
    """Return the lengths of the prologue and of what follows the last operation, and the number of blank node labels.

    No value is filled into those two parts, so they are the same in each update from one template.
    """
    all_tokens = list(tokens(text, end_of_declarations(text)))
    end = all_tokens[-2 if all_tokens[-1].text == ";" else -1].end_offset
    return all_tokens[0].start_offset, len(text) - end, sum(token.kind == "bnode" for token in all_tokens)


def _rename_blank_nodes(text: str, number: int, min_label_count: int) -> str:
    """Make blank node labels unique, because operations of one request cannot share them (SPARQL 1.1, 19.6)."""
    new_start = f"_:n{number}_"
    if text.count("_:") == min_label_count:  # so none is inside a string, an IRI or a comment
        return text.replace("_:", new_start)
    starts = [token.start_offset for token in tokens(text) if token.kind == "bnode"]
    return replace_text_spans(text, [(start, start + len("_:"), new_start) for start in starts])
