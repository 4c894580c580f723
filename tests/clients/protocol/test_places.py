"""Several URLs for one broker: one after another is tried, and the one that answers is kept."""

from __future__ import annotations

from triplewire.clients.protocol.addresses import Failover


def test_the_one_that_answers_stays_the_first():
    """Where a loop ends with it; after a whole loop all is as before."""
    places = Failover("ws://a/subscribe, ws://b/s?x=1,2,ws://c")
    assert list(places) == ["ws://a/subscribe", "ws://b/s?x=1,2", "ws://c"]
    for url in places:
        if url.startswith("ws://b"):
            break
    assert places.urls[0] == "ws://b/s?x=1,2"
    assert next(iter(places)) == "ws://b/s?x=1,2"


def test_a_url_is_moved_to_another_broker():
    """With its path and its query; where there is one broker, it stays as it is."""
    places = Failover("http://a:8000,http://b:8010")
    assert places.there("http://a:8000/query?x=1") == "http://a:8000/query?x=1"
    places.go_on()
    assert places.there("http://a:8000/query?x=1") == "http://b:8010/query?x=1"
    assert places.everywhere("ws://a:8000/subscribe") == "ws://b:8010/subscribe,ws://a:8000/subscribe"
    for alone in ("", "http://a:8000"):
        assert (
            Failover(alone).there("http://x/query")
            == Failover(alone).everywhere("http://x/query")
            == "http://x/query"
        )
