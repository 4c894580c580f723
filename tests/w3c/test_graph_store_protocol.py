"""Every test of the SPARQL 1.1 Graph Store Protocol: those in the HTTP vocabulary, and the older ones in prose."""

from __future__ import annotations

import pytest

from w3c.exchanges import TURTLE, Dialogue, Exchange, dialogues
from w3c.manifests import DatasetFiles, manifests

PROSE = "sparql11/http-rdf-update/manifest.ttl"


@pytest.mark.needs_data("w3c")
@pytest.mark.parametrize(
    "dialogue", dialogues("sparql11/graph-store-protocol/manifest-*.ttl"), ids=lambda dialogue: dialogue.name
)
def test_graph_store_requests_get_the_expected_responses(endpoint, dialogue):
    dialogue.play(endpoint, lambda exchange: endpoint.store_path + exchange.target.removeprefix("/gsp"), {})


# Each prose test continues where an earlier one ended. Here each starts from an empty store and repeats the steps
# that it needs. The statuses are those that the later suite allows. Two mistakes of the prose (a missing period,
# and John Doe after Jane Doe overwrote him) are corrected as in that suite.

PREFIXES = """@prefix foaf: <http://xmlns.com/foaf/0.1/> .
@prefix v: <http://www.w3.org/2006/vcard/ns#> .
"""
JOHN = f'{PREFIXES} <$STORE$/person/1> a foaf:Person ; foaf:businessCard [ a v:VCard ; v:fn "John Doe" ] .'
JANE = f'{PREFIXES} <$STORE$/person/1> a foaf:Person ; foaf:businessCard [ a v:VCard ; v:fn "Jane Doe" ] .'
ALICE = f'{PREFIXES} [] a foaf:Person ; foaf:businessCard [ a v:VCard ; v:given-name "Alice" ] .'
NAME = f'{PREFIXES} <$STORE$/person/1> foaf:name "Jane Doe" .'
PARTS = "".join(
    f"--a6fe4cd636164618814be9f8d3d1a0de\r\n"
    f'Content-Disposition: form-data; name="{property_}.ttl"; filename="{property_}.ttl"\r\n'
    f"Content-Type: text/turtle; charset=utf-8\r\n\r\n"
    f'{PREFIXES} <$STORE$/person/1> foaf:{property_} "{value}" .\r\n\r\n'
    for property_, value in (("familyName", "Doe"), ("givenName", "Jane"))
)
FORM = f"{PARTS}--a6fe4cd636164618814be9f8d3d1a0de--\r\n"
FULL_JANE = f'{JANE} <$STORE$/person/1> foaf:givenName "Jane" ; foaf:familyName "Doe" .'

IS_TURTLE = (("Content-Type", "text/turtle; charset=utf-8"),)
IS_FORM = (("Content-Type", "multipart/form-data; boundary=a6fe4cd636164618814be9f8d3d1a0de"),)
DONE, DONE_OR_CREATED = (200, 204), (200, 201, 204)


def put(target: str, body: str, statuses: tuple[int, ...]) -> Exchange:
    """Build a PUT of a graph."""
    return Exchange("PUT", target, statuses, IS_TURTLE, body)


def post(target: str, body: str, statuses: tuple[int, ...] = DONE, *, location: str | None = None) -> Exchange:
    """Build a POST to a graph or to the store."""
    return Exchange("POST", target, statuses, IS_TURTLE, body, location=location)


def get(target: str, graph: str) -> Exchange:
    """Build a GET that must return the given graph."""
    return Exchange("GET", target, (200,), (("Accept", TURTLE),), media_type=TURTLE, graph=graph)


def bodiless(method: str, target: str, *statuses: int, media_type: str | None = None) -> Exchange:
    """Build a request without a body."""
    return Exchange(method, target, statuses, media_type=media_type)


ONE, TWO, FOUR = "/person/1.ttl", "/person/2.ttl", "/person/4.ttl"
PUT_JOHN, PUT_JANE = put(ONE, JOHN, (201,)), put(ONE, JANE, DONE_OR_CREATED)
NEW = post("", ALICE, (201,), location="$NEWPATH$")
PROSE_TESTS: dict[str, tuple[Exchange, ...]] = {
    "put__initial_state": (PUT_JOHN,),
    "get_of_put__initial_state": (PUT_JOHN, get("?graph=$STORE$/person/1.ttl", JOHN)),
    "put__graph_already_in_store": (PUT_JOHN, put(ONE, JANE, DONE)),
    "get_of_put__graph_already_in_store": (PUT_JOHN, PUT_JANE, get(ONE, JANE)),
    "put__default_graph": (put("?default", ALICE, DONE_OR_CREATED),),
    "get_of_put__default_graph": (put("?default", ALICE, DONE_OR_CREATED), get("?default", ALICE)),
    "delete__existing_graph": (put(TWO, ALICE, (201,)), bodiless("DELETE", TWO, *DONE)),
    "get_of_delete__existing_graph": (
        put(TWO, ALICE, (201,)),
        bodiless("DELETE", TWO, *DONE),
        bodiless("GET", TWO, 404),
    ),
    "delete__nonexistent_graph": (bodiless("DELETE", TWO, 404),),
    "post__existing_graph": (PUT_JANE, post(ONE, NAME)),
    "get_of_post__existing_graph": (PUT_JANE, post(ONE, NAME), get(ONE, JANE + NAME)),
    "post__multipart_formdata": (PUT_JANE, Exchange("POST", ONE, DONE, IS_FORM, FORM)),
    "get_of_post__multipart_formdata": (
        PUT_JANE,
        post(ONE, NAME),
        Exchange("POST", ONE, DONE, IS_FORM, FORM),
        get(ONE, FULL_JANE + NAME),
    ),
    "post__create__new_graph": (NEW,),
    "get_of_post__create__new_graph": (NEW, get("$NEWPATH$", ALICE)),
    "get_of_post__after_noop": (NEW, post("$NEWPATH$", ""), get("$NEWPATH$", ALICE)),
    "head_on_an_existing_graph": (PUT_JANE, bodiless("HEAD", ONE, 200, media_type=TURTLE)),
    "head_on_a_nonexisting_graph": (bodiless("HEAD", FOUR, 404),),
}


@pytest.mark.parametrize("name", PROSE_TESTS)
def test_requests_of_the_older_w3c_graph_store_suite_get_the_expected_responses(endpoint, name):

    def target(exchange: Exchange) -> str:
        return exchange.target if exchange.target.startswith("$NEW") else endpoint.store_path + exchange.target

    dialogue = Dialogue(name, DatasetFiles(), PROSE_TESTS[name])
    dialogue.play(endpoint, target, {"$STORE$": endpoint.url + endpoint.store_path})


@pytest.mark.needs_data("w3c")
def test_hand_transcribed_graph_store_cases_are_exactly_those_in_the_w3c_manifest():
    (manifest,) = manifests(PROSE)

    assert {test.value.rpartition("#")[2] for test in manifest.tests()} == set(PROSE_TESTS)
