"""A JSON-LD document means the same after the links to its contexts are replaced."""

from __future__ import annotations

import json
from random import Random

import pytest
from pyoxigraph import RdfFormat, parse
from support.datasets import canonicalize

from triplewire.broker.rdf_files.linked_contexts import MAX_CONTEXT_BYTES, MAX_LINK_DEPTH, ContextError, inline_contexts

BASE = "http://e/data/doc"
CONTEXTS = {
    "http://e/data/a": {"@vocab": "a:", "@base": "http://wrong/"},
    "http://e/b/list": ["b", {"y": "c:y"}],
    "http://e/b/b": {"@vocab": "b:", "s": {"@id": "b:s", "@context": "../data/a"}},
    "http://e/json": {"j": {"@id": "c:j", "@type": "@json"}},
    "http://e/local": {"@propagate": False, "x": "l:x"},
    "http://e/loop": {"s": {"@id": "a:s", "@context": "loop"}},
}


def inline(document, contexts=CONTEXTS, **limits):
    asked = []

    def read(url):
        assert url not in asked
        asked.append(url)
        return json.dumps({"@context": contexts[url]}).encode()

    text = document if isinstance(document, str) else json.dumps(document)
    return b"".join(inline_contexts(text.encode(), BASE, read, **limits))


def read_quads(data):
    return canonicalize(parse(data, RdfFormat.JSON_LD, base_iri=BASE))


@pytest.mark.parametrize(
    ("document", "turtle"),
    [
        ({"@context": "a", "@id": "s", "x": 1}, "<s> <a:x> 1 ."),
        ({"x": 1, "y": 2, "@context": ["a", "/b/list"]}, "[] <b:x> 1; <c:y> 2 ."),
        ({"@context": "/b/b", "s": {"x": 1}}, "[] <b:s> [ <a:x> 1 ] ."),
        ({"@context": {"s": {"@id": "c:s", "@context": ["a"]}}, "s": {"x": 1}}, "[] <c:s> [ <a:x> 1 ] ."),
        ({"@context": {"@import": "/b/b", "@vocab": "c:"}, "x": 1, "s": {"x": 2}}, "[] <c:x> 1; <b:s> [ <a:x> 2 ] ."),
        ({"@context": None, "c:p": [{"@context": "a", "x": 1}]}, "[] <c:p> [ <a:x> 1 ] ."),
        ({"@context": "a", "x": '"@context": "missing"'}, """[] <a:x> '"@context": "missing"' ."""),
    ],
)
def test_links_are_replaced_wherever_a_context_can_be(document, turtle):
    assert read_quads(inline(document)) == canonicalize(parse(turtle, RdfFormat.TURTLE, base_iri=BASE))


def test_relative_link_is_resolved_against_the_context_that_contains_it():
    contexts = CONTEXTS | {"http://e/start": "b/list"}
    (quad,) = parse(inline({"@context": "/start", "x": 1}, contexts), RdfFormat.JSON_LD)
    assert quad.predicate.value == "b:x"


def test_context_within_a_json_literal_is_data():
    literal = {"@context": "missing"}
    document = {"j": literal, "a:p": {"@value": literal, "@type": "@json"}, "@context": "/json"}
    assert [json.loads(quad.object.value) for quad in parse(inline(document), RdfFormat.JSON_LD)] == [literal] * 2


def test_rest_of_the_text_is_unchanged_and_errors_keep_their_lines():
    data = inline('{"@context": [\n"a"\n], "x": 1.10000000000000000001,\n"y": ?}')
    assert b"1.10000000000000000001" in data
    with pytest.raises(SyntaxError) as caught:
        read_quads(data)
    assert caught.value.lineno == 4


def test_elements_that_share_a_context_mean_the_same_as_on_their_own():
    rng = Random(1)
    for _ in range(40):
        elements = []
        for number in range(8):
            body = rng.choice(
                [
                    {"@id": f"s{number}", "x": {"x": number}},
                    {"@id": "_:shared", "@type": "T", "x": number, "s": {"@context": "a", "y": 1}},
                    {"@id": f"g{number}", "@graph": [{"x": number}]},
                    {"@graph": [{"x": number}]},
                    {"@id": "s", "@included": [{"x": number}]},
                ]
            )
            context = rng.choice([{"@context": "a"}] * 3 + [{"@context": "/b/b"}, {"@context": "/local"}, {}])
            elements.append(rng.choice([context | body, body | context]))
        separate = b"[" + b",".join(map(inline, elements)) + b"]"
        assert read_quads(inline(elements)) == read_quads(separate)


def test_shared_context_is_not_repeated_for_each_element():
    elements = [{"@id": f"s{number}", "x": 1, "@context": "a"} for number in range(2500)]
    data = inline(elements, max_added_bytes=2000)
    assert len(list(parse(data, RdfFormat.JSON_LD, base_iri=BASE))) == len(elements)


def test_cycles_depth_and_size_are_limited():
    chain = {f"http://e/{number}": str(number + 1) for number in range(MAX_LINK_DEPTH)}
    tree = {url: [link] * 10 for url, link in chain.items()} | {f"http://e/{MAX_LINK_DEPTH - 1}": {}}
    for document, contexts in [
        ({"@context": "/loop"}, CONTEXTS),
        ({"@context": "/0"}, chain),
        ({"@context": "/0"}, tree),
        ({"@context": "/0"}, {"http://e/0": {"x": "a:" + "x" * MAX_CONTEXT_BYTES}}),
        ({"a:p": [{"@context": "/0"}] * 200}, {"http://e/0": {"x": "a:" + "x" * 50_000}}),
        ({"@context": {"@import": "/b/list"}}, CONTEXTS),
        ({"@context": "a b"}, {}),
    ]:
        with pytest.raises(ContextError):
            inline(document, contexts, max_added_bytes=2 * MAX_CONTEXT_BYTES)
