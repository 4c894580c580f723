"""Validation results as the quads of a report graph (3.6).

The IRI of a result is a digest of its report, its check and its content, so a result that stays has the same quads
after every update and every start. Each result also names its check, by which the next run of that check finds it.

The digest of a result that comes from a SPARQL query starts with the *tag* of that query, which no other digest does.
Such results are written after the update that causes them (query_results.py).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from hashlib import blake2b

from pyoxigraph import BlankNode, Literal, NamedNode, Quad

from triplewire.broker.model import Term

from .data_graph import StoreReader
from .interpreter import Result
from .reachability import find_reachable
from .shapes import Check, Constraint
from .vocabulary import FIRST, PATH_TEXT, REST, TYPE, sh

_CHECK_PROPERTY = NamedNode("urn:triplewire:check")
_RESULT_PREFIX = "urn:triplewire:result:"
_QUERY_TAG_CHARS = 17
_PATH_PROPERTIES = frozenset(
    {FIRST, REST, sh("resultPath")}
    | {sh(f"{name}Path") for name in ("inverse", "alternative", "zeroOrMore", "oneOrMore", "zeroOrOne")}
)


class ReportGraph:
    """One report graph: the quads that it has, and those that it should have. `tag` starts the digests of results."""

    def __init__(self, name: NamedNode, reader: StoreReader, tag: str = "") -> None:
        self._name = name
        self._tag = tag
        self._reader = reader

    def build_header(self, result_count: int) -> set[Quad]:
        """Return the quads that describe the report itself."""
        name = self._name
        conforms = Literal(result_count == 0)
        return {Quad(name, TYPE, sh("ValidationReport"), name), Quad(name, sh("conforms"), conforms, name)}

    def build_results(self, check: Check, results: Sequence[Result]) -> set[Quad]:
        """Return the quads for the results of a check."""
        quads: set[Quad] = set()
        if not results:
            return quads
        check_name = self._name_check(check)
        repeats: Counter[Result] = Counter()  # SHACL reports a failure again for each way that leads to it
        for result in results:
            repeats[result] += 1
            focus, constraint, (value, predicate, messages) = result
            digest = self._tag + _hash(check_name, focus, constraint.key, value, predicate, *messages, repeats[result])
            quads.update(Quad(*triple, self._name) for triple in self._describe(result, digest, check_name))
            self._reader.count_steps(10)
        return quads

    def _name_check(self, check: Check) -> NamedNode:
        return NamedNode(f"{_CHECK_PROPERTY.value}:{_hash(self._name, check.node, check.constraint.key)}")

    def _describe(
        self, result: Result, digest: str, check_name: NamedNode
    ) -> Iterator[tuple[NamedNode | BlankNode, NamedNode, Term]]:
        node = NamedNode(_RESULT_PREFIX + digest)
        focus, constraint, failure = result
        shape = constraint.shape
        yield self._name, sh("result"), node
        yield node, TYPE, sh("ValidationResult")
        yield node, _CHECK_PROPERTY, check_name
        yield node, sh("focusNode"), focus
        yield node, sh("resultSeverity"), shape.severity
        yield node, sh("sourceShape"), shape.name
        yield node, sh("sourceConstraintComponent"), sh(f"{constraint.condition.component}ConstraintComponent")
        if constraint.source is not None:
            yield node, sh("sourceConstraint"), constraint.source
        for message in failure.messages or shape.messages or [_build_default_message(constraint)]:
            yield node, sh("resultMessage"), message
        if failure.value is not None:
            yield node, sh("value"), failure.value
        if failure.predicate is not None:
            yield node, sh("resultPath"), failure.predicate
        elif shape.path is not None:
            path, triples = shape.path.to_rdf(f"p{digest}x")
            yield node, sh("resultPath"), path
            yield from triples
            if shape.path.predicate is None:
                yield node, PATH_TEXT, Literal(shape.path.text)

    def read_all(self) -> set[Quad]:
        """Return all stored quads."""
        return set(self._reader.match(None, None, None, self._name))

    def read_results(self, check: Check) -> set[Quad]:
        """Return the stored quads for the results of a check."""
        links = self._reader.match(None, _CHECK_PROPERTY, self._name_check(check), self._name)
        return self._read_result_nodes([quad.subject for quad in links])

    def read_results_by_digest(self, digests: Iterable[str]) -> set[Quad]:
        """Return the quads of some results, which must be stored."""
        return self._read_result_nodes([NamedNode(_RESULT_PREFIX + digest) for digest in digests])

    def list_query_digests(self) -> list[str]:
        """Return the digests of the stored results that come from queries."""
        links = self._reader.match(self._name, sh("result"), None, self._name)
        return list(filter(None, map(find_query_digest, links)))

    def _read_result_nodes(self, results: Sequence[Term]) -> set[Quad]:
        name = self._name
        quads = {Quad(name, sh("result"), result, name) for result in results}

        def read_node(node: Term) -> list[Term]:
            found = self._reader.match(node, None, None, name)
            quads.update(found)
            parts = (quad.object for quad in found if quad.predicate in _PATH_PROPERTIES)
            return [part for part in parts if isinstance(part, BlankNode)]

        starts: list[Term] = [*results]
        find_reachable(starts, read_node)
        return quads


def count_results(quads: Iterable[Quad]) -> int:
    """Return the number of results that some quads of a report describe."""
    severity = sh("resultSeverity")
    return sum(quad.predicate == severity for quad in quads)


def make_query_tag(key: str) -> str:
    """Return the tag of the query that has this key."""
    return get_query_tag(f"q{_hash(key)}")


def get_query_tag(digest: str) -> str:
    """Return the tag with which the digest of a query's result starts."""
    return digest[:_QUERY_TAG_CHARS]


def find_query_digest(quad: Quad) -> str:
    """Return the digest of the result to which a quad of a report belongs, or "" unless it comes from a query."""
    node = quad.object if quad.predicate == sh("result") else quad.subject
    digest = ""
    if isinstance(node, BlankNode):  # a part of a path
        digest = node.value[1:].partition("x")[0]
    elif isinstance(node, NamedNode):
        digest = node.value.removeprefix(_RESULT_PREFIX)
    return digest if digest.startswith("q") else ""


def _hash(*parts: object) -> str:
    return blake2b("\n".join(map(str, parts)).encode(), digest_size=16).hexdigest()


def _build_default_message(constraint: Constraint) -> Literal:
    """Describe what a constraint expects. The text names no node, so that results can be grouped by their message."""
    path, expectation = constraint.shape.path, constraint.condition.expectation
    return Literal(f"Expected {expectation}" if path is None else f"{path.text}: expected {expectation}")
