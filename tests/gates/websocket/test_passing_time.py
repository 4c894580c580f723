"""What time alone changes comes over real sockets, and once, also to a client that was away."""

from __future__ import annotations

from support.subscriber import Subscriber, values

DUE = "SELECT ?s { ?s <due> ?t FILTER(?t <= NOW()) }"


def due_in(seconds, *names):
    """An update that says when things are due."""
    made = " ".join(f"<{name}> <due> ?t ." for name in names)
    return f"INSERT {{ {made} }} WHERE {{ BIND(NOW() - '-PT{seconds}S'^^xsd:duration AS ?t) }}"


def names(results):
    return sorted(row["s"].rpartition("/")[2] for row in values(results))


def test_it_is_told_at_the_moment_and_once(subscriber, sparql, url):
    """One subscriber is there, the other loses its connection before and returns after it."""
    lost = Subscriber(url)
    spuid = lost.subscribe(DUE, resume={})["spuid"]
    subscriber.subscribe(DUE)
    sparql.update(due_in(0.3, "a", "b"))
    lost.socket.socket.close()
    lost.close()
    assert names(subscriber.notification()["addedResults"]) == ["a", "b"]
    assert len(sparql.rows(DUE)) == 2, "the notification came before the rows were due"
    with Subscriber(url) as back:
        heard = back.subscribe(DUE, resume={"spuid": spuid, "sequence": 0})
        assert (heard["spuid"], heard["sequence"], names(heard["addedResults"])) == (spuid, 1, ["a", "b"])
        assert not [*back.all_so_far(), *subscriber.all_so_far()]
