"""The messages of the SPARQL 1.1 Secure Event Protocol, in the form that unmodified SEPA clients require."""

from __future__ import annotations

import re

import pytest
from support.subscriber import Subscriber, values

ALL = "SELECT ?s ?o WHERE { ?s <p> ?o }"
SPUID = re.compile(r"sepa://subscription/[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")


def build_results(*rows):
    """Return the JSON results for rows of ?s and ?o."""
    return {
        "head": {"vars": ["s", "o"]},
        "results": {
            "bindings": [
                {"s": {"type": "uri", "value": f"http://localhost/{s}"}, "o": {"type": "literal", "value": o}}
                for s, o in rows
            ]
        },
    }


def test_subscribe_is_answered_by_a_notification_with_sequence_zero(subscriber, sparql):
    """Dashboards read removedResults.head.vars, so both sides must be complete."""
    sparql.update("INSERT DATA { <a> <p> 'x' }")
    received = subscriber.exchange({"subscribe": {"sparql": ALL, "alias": "mine"}})

    assert set(received) == {"notification"}
    spuid = received["notification"].pop("spuid")
    assert SPUID.fullmatch(spuid)
    assert received["notification"] == {
        "alias": "mine",
        "sequence": 0,
        "addedResults": build_results(("a", "x")),
        "removedResults": build_results(),
    }


def test_empty_first_notification_lists_its_variables_and_has_no_alias_if_none_was_given(subscriber):
    notification = subscriber.subscribe(ALL)

    assert set(notification) == {"spuid", "sequence", "addedResults", "removedResults"}
    assert notification["addedResults"] == notification["removedResults"] == build_results()


def test_notification_has_complete_added_and_removed_results(subscriber, sparql):
    spuid = subscriber.subscribe(ALL, alias="mine")["spuid"]
    sparql.update("INSERT DATA { <a> <p> 'x' }")
    sparql.update("DELETE DATA { <a> <p> 'x' }; INSERT DATA { <b> <p> 'y' }")

    first, second = subscriber.notification(), subscriber.notification()
    assert (first["spuid"], second["spuid"]) == (spuid, spuid)
    assert (first["sequence"], second["sequence"]) == (1, 2)
    assert (first["addedResults"], first["removedResults"]) == (build_results(("a", "x")), build_results())
    assert (second["addedResults"], second["removedResults"]) == (
        build_results(("b", "y")),
        build_results(("a", "x")),
    )


def test_one_socket_holds_several_independent_subscriptions(subscriber, sparql):
    """sepa-js uses one connection for each URL."""
    first = subscriber.subscribe(ALL, alias="one")
    second = subscriber.subscribe("SELECT ?o { <b> <p> ?o }", alias="two")
    third = subscriber.subscribe(ALL, alias="three")
    assert len({first["spuid"], second["spuid"], third["spuid"]}) == 3

    sparql.update("INSERT DATA { <a> <p> 'x' }")
    sparql.update("INSERT DATA { <b> <p> 'y' }")
    received = [message["notification"] for message in subscriber.all_so_far()]
    sequences = sorted((message["spuid"], message["sequence"]) for message in received)
    assert sequences == sorted(
        [
            (first["spuid"], 1),
            (first["spuid"], 2),
            (second["spuid"], 1),
            (third["spuid"], 1),
            (third["spuid"], 2),
        ]
    )


def test_unsubscribe_ends_one_subscription_and_keeps_the_socket(subscriber, sparql):
    first, second = subscriber.subscribe(ALL), subscriber.subscribe(ALL)

    assert subscriber.exchange({"unsubscribe": {"spuid": first["spuid"]}}) == {
        "unsubscribed": {"spuid": first["spuid"]}
    }
    sparql.update("INSERT DATA { <a> <p> 'x' }")
    [received] = subscriber.all_so_far()
    assert received["notification"]["spuid"] == second["spuid"]
    assert sparql.health()["subscriptions"] == 1
    assert subscriber.subscribe(ALL)["sequence"] == 0


def test_unsubscribing_twice_gets_a_subscription_not_found_error_with_status_500(subscriber):
    """This matches SEPA's engine, whose Java client would retry a 404."""
    spuid = subscriber.subscribe(ALL)["spuid"]
    subscriber.exchange({"unsubscribe": {"spuid": spuid}})
    received = subscriber.exchange({"unsubscribe": {"spuid": spuid, "alias": "again"}})

    assert received["error"] == "sid_not_found"
    assert received["status_code"] == 500
    assert received["alias"] == "again"
    assert spuid in received["error_description"]


def test_only_the_owning_connection_may_unsubscribe(subscriber, sparql, url):
    spuid = subscriber.subscribe(ALL)["spuid"]
    with Subscriber(url) as other_client:
        assert other_client.exchange({"unsubscribe": {"spuid": spuid}})["error"] == "sid_not_found"
        other_client.subscribe("ASK { <a> <p> ?o }")
        assert other_client.exchange({"unsubscribe": {"spuid": spuid}})["error"] == "sid_not_found"

    sparql.update("INSERT DATA { <a> <p> 'x' }")
    assert subscriber.notification()["sequence"] == 1


@pytest.mark.slow
@pytest.mark.parametrize(
    ("message", "error", "status", "expected_text"),
    [
        ({"subscribe": {"sparql": "SELECT"}}, "parsing failed", 400, "Parsing failed: line 1"),
        ({"subscribe": {}}, "Exception", 400, "sparql member not found"),
        ({"subscribe": {"sparql": "DROP ALL"}}, "parsing failed", 400, "this is an update"),
        (
            {"subscribe": {"sparql": ALL, "default-graph-uri": "no iri"}},
            "bad_request",
            400,
            "not an absolute IRI",
        ),
        ({"subscribe": {"sparql": ALL, "named-graph-uri": [1]}}, "Exception", 400, "array of IRIs"),
        ({"unsubscribe": {"spuid": "sepa://subscription/none"}}, "sid_not_found", 500, "no subscription"),
        ({"unsubscribe": {}}, "Exception", 400, "spuid member not found"),
    ],
)
def test_error_message_has_code_status_description_and_alias(subscriber, message, error, status, expected_text):
    """sepa-js matches an error to its request by the alias, and otherwise waits forever."""
    [(_, body)] = message.items()
    body["alias"] = "my alias"
    received = subscriber.exchange(message)

    assert set(received) == {"error", "status_code", "error_description", "alias"}
    assert (received["error"], received["status_code"], received["alias"]) == (error, status, "my alias")
    assert expected_text in received["error_description"]
    assert subscriber.subscribe(ALL)["sequence"] == 0


@pytest.mark.parametrize(
    "message",
    [{"neither": 1, "alias": "top"}, {"subscribe": 7, "alias": "top"}, {"unsubscribe": None, "alias": "top"}],
)
def test_error_for_a_malformed_message_echoes_its_top_level_alias_field(subscriber, message):
    assert subscriber.exchange(message)["alias"] == "top"


@pytest.mark.parametrize(
    "members",
    [
        {"alias": None},
        {"default-graph-uri": []},
        {"default-graph-uri": None, "named-graph-uri": ""},
        {"timeout": 60000, "headers": {"X": 1}, "httpsAgent": {"sockets": {}, "filler": "x" * 20_000}},
        {"authorization": "Bearer abc"},
    ],
)
def test_extra_or_empty_fields_in_a_subscribe_message_are_ignored(subscriber, members):
    """These fields were observed from sepy, sepa-js and the Java API."""
    received = subscriber.exchange(
        {"subscribe": {"sparql": ALL} | members, "authorization": "raw", "headers": {}, "foreign": [1]}
    )

    assert received["notification"]["sequence"] == 0
    assert "alias" not in received["notification"]


def test_unicode_in_alias_and_results_is_preserved(subscriber, sparql):
    text = 'გამარჯობა, \u0000\u001f\u2028"\\ 😀'
    initial = subscriber.subscribe(ALL, alias=text)
    sparql.update("INSERT DATA { <a> <p> 'გამარჯობა \\u0001\\t😀' }")

    assert initial["alias"] == text
    assert values(subscriber.notification()["addedResults"])[0]["o"] == "გამარჯობა \u0001\t😀"


@pytest.mark.slow
@pytest.mark.parametrize(
    "message",
    [
        '{"subscribe":{"sparql":"ASK {}","alias":"\\ud800x"}}',
        '{"subscribe":{"sparql":"nonsense","alias":"\\udfff"}}',
        '{"subscribe":{"sparql":"ASK { ?s ?p \'\\ud800\' }","alias":"a"}}',
        '{"subscribe":{"sparql":"ASK {}","default-graph-uri":"urn:\\ud800"}}',
        '{"unsubscribe":{"spuid":"\\udfff","alias":"\\udfff"}}',
        '{"\\ud800":1,"alias":"\\ud800"}',
    ],
)
def test_lone_surrogate_does_not_break_the_connection(subscriber, sparql, message):
    """JSON can express a lone surrogate, but UTF-8 cannot."""
    received = subscriber.exchange(message)
    assert set(received) & {"notification", "error"}
    assert 400 <= received.get("status_code", 400) <= 500

    subscriber.subscribe(ALL)
    sparql.update("INSERT DATA { <a> <p> 'x' }")
    notifications = [sent["notification"] for sent in subscriber.all_so_far()]
    assert all(notification["sequence"] == 1 for notification in notifications)
    assert notifications


@pytest.mark.parametrize("path", ["/", "/nowhere", "/subscribe/x", "/secure", "/Subscribe", "/sparql"])
def test_every_message_on_an_unknown_websocket_path_gets_a_404_wrong_path_error(broker, url, path):
    """As in SEPA's engine, the handshake succeeds on any path."""
    base = url.removesuffix("/subscribe")
    with Subscriber(f"{base}{path}") as client:
        received = [client.exchange({"subscribe": {"sparql": ALL, "alias": alias}}) for alias in ("a", "b")]
        received.append(client.exchange({"unsubscribe": {"alias": "c"}}))
        nameless = client.exchange("no JSON")

    assert [message["alias"] for message in received] == ["a", "b", "c"]
    assert {message["error"] for message in [*received, nameless]} == {"wrong_path"}
    assert {message["status_code"] for message in received} == {404}
    assert received[0]["error_description"] == f"subscriptions are at /subscribe, not at {path}"


@pytest.mark.parametrize("path", ["/secure/subscribe", "/subscribe/", "/subscribe?token=x"])
def test_subscribe_path_allows_secure_prefix_trailing_slash_and_query_string(url, path):
    with Subscriber(f"{url.removesuffix('/subscribe')}{path}") as client:
        assert client.subscribe(ALL)["sequence"] == 0
