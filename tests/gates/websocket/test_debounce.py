"""Only the next request of a search that is being typed waits."""

from __future__ import annotations

import pytest

from triplewire.broker.model import Query
from triplewire.gates.websocket.debounce import SubscribeDebouncer


def search(text):
    return Query(f'SELECT * {{ ?s rdfs:label ?label FILTER(CONTAINS(?label, "{text}")) }}')


@pytest.mark.parametrize(
    ("cancelled_at", "query", "now", "delay_s"),
    [
        (0.1, search("ab"), 0.1, 0.2),
        (0.25, search("a é"), 0.3, 0.3),
        (0.1, search("ab"), 1, 0),
        (1, search("ab"), 1, 0),
        (0.1, Query("ASK {}"), 0.1, 0),
        (0.1, Query('SELECT "'), 0.1, 0),
    ],
)
def test_delay_after_a_cancelled_search(cancelled_at, query, now, delay_s):
    debouncer = SubscribeDebouncer()
    debouncer.record_cancellation(search("a"), 0, cancelled_at)
    assert debouncer.choose_delay_s(query, now) == delay_s
