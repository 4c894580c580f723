"""Entity tags and conditional writes through followers and brokers on Kafka."""

import httpx
import pytest
from support.conditional import assert_no_increment_is_lost
from support.following import update

pytestmark = pytest.mark.slow


def assert_brokers_agree(writer, other):
    update(other, "INSERT DATA { [] :p 01, 1.50, 'a'@EN GRAPH :g { [] :p <<( :a :b [] )>> } }")
    (tag,) = {httpx.head(f"{broker.http}/rdf-graph-store").headers["etag"] for broker in (writer, other)}
    headers = {"Content-Type": "application/trig", "If-Match": tag}
    for key, status in [("first", 204), ("first", 204), ("second", 412)]:
        response = httpx.put(
            f"{other.http}/rdf-graph-store", content="[] a 1 .", headers=headers | {"Idempotency-Key": key}
        )
        assert response.status_code == status
    assert update(other, "DELETE WHERE { :no :such ?o }", quads="count").json()["quads"] == {"added": 0, "removed": 0}
    assert_no_increment_is_lost([writer, other], 5)


def test_follower_has_the_tags_of_its_leader_which_checks_them(pair):
    update(pair.leader, "INSERT DATA { [] :p [] }")
    assert_brokers_agree(pair.leader, pair.follow())


def test_brokers_on_kafka_have_the_same_tags_and_the_writer_checks_them(sharing):
    sharing.start(2)
    writer = sharing.writer()
    (other,) = (broker for broker in sharing.brokers if broker is not writer)
    assert_brokers_agree(writer, other)
