"""Tests of `BrokerFailover`."""

from __future__ import annotations

from triplewire.clients.protocol.addresses import BrokerFailover


def test_last_broker_url_that_was_tried_is_tried_first_next_time():
    failover = BrokerFailover("ws://a/subscribe, ws://b/s?x=1,2,ws://c")
    assert list(failover) == ["ws://a/subscribe", "ws://b/s?x=1,2", "ws://c"]
    for url in failover:
        if url.startswith("ws://b"):
            break
    assert failover.urls[0] == "ws://b/s?x=1,2"
    assert next(iter(failover)) == "ws://b/s?x=1,2"


def test_request_url_is_rewritten_to_current_broker_only_if_several_brokers_are_configured():
    failover = BrokerFailover("http://a:8000,http://b:8010")
    assert failover.url_at_current_broker("http://a:8000/query?x=1") == "http://a:8000/query?x=1"
    failover.switch_to_next_broker()
    assert failover.url_at_current_broker("http://a:8000/query?x=1") == "http://b:8010/query?x=1"
    assert failover.urls_at_all_brokers("ws://a:8000/subscribe") == "ws://b:8010/subscribe,ws://a:8000/subscribe"
    for single_url in ("", "http://a:8000"):
        assert (
            BrokerFailover(single_url).url_at_current_broker("http://x/query")
            == BrokerFailover(single_url).urls_at_all_brokers("http://x/query")
            == "http://x/query"
        )
