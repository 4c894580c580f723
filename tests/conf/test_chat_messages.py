"""Tests of parsing chat messages and tracking them in query results."""

from __future__ import annotations

import pytest
from pyoxigraph import Literal, NamedNode

from triplewire.broker.errors import BrokerMisbehaved
from triplewire.conf.chat.messages import ChatMessage, MessagePresenceTracker

ONE, OTHER = NamedNode("urn:uuid:1"), NamedNode("urn:uuid:2")


def row(message: NamedNode, name: str = "Anna") -> dict:
    return {
        "message": message,
        "sender": NamedNode("urn:anna"),
        "name": Literal(name),
        "text": Literal("Ciao!"),
        "time": Literal("2030-01-01T00:00:00Z"),
    }


def test_messages_differing_only_in_iri_are_distinct():
    answer = MessagePresenceTracker()
    assert [found["message"] for found in answer.add_result_rows([row(ONE), row(OTHER)])] == [ONE, OTHER]
    assert answer.remove_result_rows([row(OTHER)]) == [OTHER]


def test_message_with_two_result_rows_is_reported_once_and_removed_with_its_last_row():
    answer = MessagePresenceTracker()
    assert len(answer.add_result_rows([row(ONE), row(ONE, "Annabelle")])) == 1
    assert answer.remove_result_rows([row(ONE)]) == []
    assert answer.remove_result_rows([row(ONE, "Annabelle")]) == [ONE]


def test_replacing_a_row_does_not_report_message_again():
    answer = MessagePresenceTracker()
    answer.add_result_rows([row(ONE)])
    assert answer.add_result_rows([row(ONE, "Annabelle")]) == []
    assert answer.remove_result_rows([row(ONE)]) == []


def test_removed_message_is_reported_as_new_when_its_row_is_added_again():
    answer = MessagePresenceTracker()
    answer.add_result_rows([row(ONE)])
    answer.remove_result_rows([row(ONE)])
    assert len(answer.add_result_rows([row(ONE)])) == 1


def test_message_is_built_from_result_row():
    message = ChatMessage.from_row(row(ONE))
    assert (message.iri, message.sender_name, message.text) == (ONE, "Anna", "Ciao!")


@pytest.mark.parametrize("change", [{"message": Literal("x")}, {"text": ONE}])
def test_row_with_wrong_term_types_is_rejected(change):
    with pytest.raises(BrokerMisbehaved, match="is not"):
        ChatMessage.from_row(row(ONE) | change)
