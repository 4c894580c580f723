"""The request for the proof of an inferred triple, and the JSON of the response (`docs/reference/http.md`)."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from pyoxigraph import DefaultGraph, NamedNode, Quad, RdfFormat, parse

from triplewire.broker.errors import MalformedRequest
from triplewire.broker.model.proofs import Pattern, Proof, ProofStep, Statement

from .results import decode_term, encode_term

PROOF_URL_PATH = "/explain/why"
PROOF_SUBPATH = "/why"  # below /journal, for the requests that a follower forwards
_POSITIONS = ("subject", "predicate", "object")


def parse_triple(text: str, base_iri: str, prefixes: Mapping[str, str]) -> Quad:
    """Read one triple in the syntax of Turtle, whose final dot is optional. Raise `MalformedRequest` for other text."""
    declarations = "".join(f"PREFIX {name}: <{iri}> " for name, iri in prefixes.items())
    document = f"{declarations}\n{text.strip().removesuffix('.')}\n."
    advice = "write a subject, a predicate and an object, such as 'ex:lamp a ex:Device'"
    try:
        quads: list[Quad] = list(parse(document, RdfFormat.TURTLE, base_iri=base_iri or None))
    except (SyntaxError, ValueError) as error:
        # The parser's position is in the document with the declarations, and would mislead.
        reason = str(error.args[0]).partition(": ")[2] or error
        raise MalformedRequest(f"the triple cannot be read: {reason!s:.300}; {advice}") from None
    if len(quads) != 1:
        raise MalformedRequest(f"the text has {len(quads)} triples; {advice}")
    return quads[0]


def encode_proof(proof: Proof) -> bytes:
    """Return a proof as JSON."""
    # An omitted step has a number too, because a premise without one is asserted.
    conclusions = [*(step.conclusion for step in proof.steps), *proof.omitted]
    numbers = {conclusion: number for number, conclusion in enumerate(conclusions, 1)}
    steps = [
        {
            "triple": _encode_statement(step.conclusion),
            "rule": step.rule,
            "from": [{"triple": _encode_statement(each), "step": numbers.get(each)} for each in step.premises],
            "absent": list(map(_encode_pattern, step.absent)),
            "present": list(map(_encode_pattern, step.present)),
        }
        | _encode_cut(is_cut=step.is_cut)
        for step in proof.steps
    ]
    status = "inferred" if steps else "asserted" if proof.is_present else "missing"
    document = {"status": status, **_encode_cut(is_cut=proof.is_cut), "steps": steps}
    return json.dumps(document, ensure_ascii=False).encode()


def _encode_cut(*, is_cut: bool) -> dict[str, Any]:
    return {"cut": True} if is_cut else {}


def decode_proof(data: bytes) -> Proof:
    """Read what `encode_proof` has written. Raise `ValueError`, `LookupError` or `TypeError` for other data."""
    document = json.loads(data)
    steps = [
        ProofStep(
            _decode_statement(step["triple"]),
            step["rule"],
            [_decode_statement(premise["triple"]) for premise in step["from"]],
            list(map(_decode_pattern, step["absent"])),
            list(map(_decode_pattern, step["present"])),
            step.get("cut", False),
        )
        for step in document["steps"]
    ]
    premises = (premise for step in document["steps"] for premise in step["from"])
    omitted = {each["step"]: each["triple"] for each in premises if (each["step"] or 0) > len(steps)}
    statements = tuple(_decode_statement(omitted[number]) for number in sorted(omitted))
    return Proof(document["status"] != "missing", steps, statements)


def _encode_statement(statement: Statement) -> dict[str, Any]:
    terms = {name: term for name, term in statement._asdict().items() if not isinstance(term, DefaultGraph)}
    return {name: json.loads(encode_term(term)) for name, term in terms.items()}


def _decode_statement(value: dict[str, Any]) -> Statement:
    subject, predicate, object_ = (decode_term(value[name]) for name in _POSITIONS)
    graph = NamedNode(value["graph"]["value"]) if "graph" in value else DefaultGraph()
    return Statement(subject, predicate, object_, graph)


def _encode_pattern(pattern: Pattern) -> list[Any]:
    return [token if isinstance(token, str) else json.loads(encode_term(token)) for token in pattern]


def _decode_pattern(tokens: list[Any]) -> Pattern:
    return [token if isinstance(token, str) else decode_term(token) for token in tokens]
