"""Tests of `Live`."""

import gc
import threading

import pytest
from support.waiting import wait_until

from triplewire.broker.errors import BrokerRefused, ClientError, ConnectionLost
from triplewire.clients import ClientSettings
from triplewire.clients.notebook import Live

SELECT = "SELECT ?n { <urn:s> <urn:p>/<urn:q>* ?n }"
FAST_RECONNECT = ClientSettings(backoff_first_s=0.01, backoff_longest_s=0.05)


def insert(*numbers):
    return f"INSERT DATA {{ <urn:s> <urn:p> {', '.join(map(str, numbers))} }}"


def numbers(live):
    return sorted(live.frame["n"].tolist())


@pytest.fixture
def live(fake):
    fake.update(insert(1))
    with Live(fake.ws, SELECT, settings=FAST_RECONNECT) as live:
        yield live


def test_frame_has_initial_results_and_follows_changes(fake, live):
    assert numbers(live) == [1]
    assert str(live.frame["n"].dtype) == "Int64"

    fake.update(insert(2, 3))
    assert sorted(live.wait(timeout_s=30)["n"]) == [1, 2, 3]
    fake.update("DELETE DATA { <urn:s> <urn:p> 1 }")
    live.wait(timeout_s=30)

    assert numbers(live) == [2, 3]


def test_modifying_frame_does_not_affect_live_query(live):
    mine = live.frame
    mine.loc[0, "n"] = 99

    assert numbers(live) == [1]


def test_change_log_lists_initial_results_as_change_number_zero(fake, live):
    fake.update("DELETE { ?s ?p 1 } INSERT { ?s ?p 2 } WHERE { ?s ?p 1 }")
    live.wait(timeout_s=30)

    changes = live.changes
    assert changes["n"].tolist() == [1, 2, 1]
    assert changes.index.get_level_values("number").tolist() == [0, 1, 1]
    assert changes.index.get_level_values("change").tolist() == ["+", "+", "-"]
    assert changes.xs("+", level="change")["n"].tolist() == [1, 2]
    assert live.dropped == 0


def test_history_is_bounded_and_dropped_changes_are_counted(fake):
    with Live(fake.ws, SELECT, settings=FAST_RECONNECT, history=2) as live:
        for number in range(5):
            fake.update(insert(number))
        live.wait(5, timeout_s=30)

        assert live.changes["n"].tolist() == [3, 4]
        assert live.dropped == 4  # including the empty initial results


def test_frame_catches_up_after_lost_connection(fake, live):
    fake.stop()
    wait_until(lambda: not live.connected)
    assert "the connection is lost" in repr(live)
    fake.update(insert(2))
    assert numbers(live) == [1]
    fake.start()

    assert sorted(live.wait(timeout_s=30)["n"]) == [1, 2]
    assert live.connected


def test_live_query_fails_if_initial_or_later_results_exceed_rows_limit(fake):
    fake.update(insert(1, 2))
    with pytest.raises(ClientError, match="more than 1 rows"):
        Live(fake.ws, SELECT, settings=FAST_RECONNECT, rows_limit=1)

    with Live(fake.ws, SELECT, settings=FAST_RECONNECT, rows_limit=2) as live:
        fake.update(insert(3))
        wait_until(lambda: live.closed)
        assert "more than 2 rows" in str(live.error)
        with pytest.raises(ClientError, match="has ended"):
            live.wait(2, timeout_s=30)
    wait_until(lambda: fake.subscriptions == 0)


def test_close_ends_subscription_and_keeps_frame(fake, live):
    live.close()
    live.close()

    assert numbers(live) == [1]
    assert (live.closed, live.connected, live.error) == (True, False, None)
    wait_until(lambda: fake.subscriptions == 0)


def test_garbage_collection_ends_subscription(fake):
    """This happens when a notebook cell is run again."""
    live = Live(fake.ws, SELECT, settings=FAST_RECONNECT)
    assert fake.subscriptions == 1
    del live
    gc.collect()

    wait_until(lambda: fake.subscriptions == 0)


def test_failed_constructor_raises_and_leaves_no_subscriber_thread(broker):
    with pytest.raises(BrokerRefused, match="line 1"):
        Live(broker.http, "SELECT nonsense")
    with pytest.raises(ConnectionLost):
        Live("http://127.0.0.1:1", SELECT)
    with pytest.raises(ValueError, match="ftp"):
        Live("ftp://localhost", SELECT)
    with pytest.raises(ValueError, match="rows_limit"):
        Live(broker.http, SELECT, rows_limit=0)

    wait_until(lambda: all(thread.name != "triplewire-subscriber" for thread in threading.enumerate()))


def test_waiting_for_zero_changes_raises_value_error(live):
    with pytest.raises(ValueError, match="at least 1"):
        live.wait(0)


def test_html_representation_escapes_data_and_shows_state(fake, live):
    fake.update('INSERT DATA { <urn:s> <urn:p> "<script>" }')
    live.wait(timeout_s=30)

    html = live._repr_html_()
    assert "<script>" not in html
    assert "&lt;script&gt;" in html
    assert html.endswith("<p>2 rows, live</p>")


def test_live_dataframe_keeps_duplicate_rows_and_a_deletion_removes_only_one_copy(broker):
    from triplewire.clients import SparqlClient

    with SparqlClient(broker.http) as client, Live(broker.http, "SELECT ?o { ?s <urn:bag> ?o }") as live:
        client.update("INSERT DATA { <urn:a> <urn:bag> 1 . <urn:b> <urn:bag> 1 }")
        assert live.wait(timeout_s=30)["o"].tolist() == [1, 1]
        client.update("DELETE DATA { <urn:a> <urn:bag> 1 }")
        assert live.wait(timeout_s=30)["o"].tolist() == [1]

        assert live.vars == ("o",)
