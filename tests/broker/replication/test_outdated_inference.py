"""Neither histories nor the subscribers of a follower see a state whose inferred triples are out of date."""

from __future__ import annotations

import time

import pytest
from support.following import PREFIX, following, journal
from support.reloading import ReloadableBroker
from support.running import RunningBroker, free_port
from support.subscriber import Subscriber
from support.value_histories import HTTP, get_history, parse_rows, read_points, read_values, update
from support.waiting import wait_until

from triplewire.clients import cli

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

RULE = "CONSTRUCT { ?a %s ?b } WHERE { ?pipe :connects ?a, ?b FILTER(?a != ?b) FILTER NOT EXISTS { ?pipe :shut true } }"
TOWN = ":tower a :Source ; :at :hill . :main :connects :hill, :market . :bakery a :Customer ; :at :market"
STREET = ":north :connects :market, :mill . :brewery a :Customer ; :at :mill"
NOON = '"2020-01-01T12:00:00Z"^^<http://www.w3.org/2001/XMLSchema#dateTime>'


def is_cut_off(flow):
    return f"NOT EXISTS {{ ?source a :Source ; :at/{flow}* ?junction }}"


class Site:
    """A water network with a leader and a follower. Nobody is ever cut off, unless a test shuts a pipe."""

    def __init__(self, folder):
        self.folder = folder
        self.data = folder / "data"
        self.brokers = []
        self.leader = self.start("leader", "--data", self.data, f"--set=http.port={free_port()}")
        update(self.leader, f"INSERT DATA {{ {TOWN} . :bakery :meter 1 ; :calledAt {NOON} }}")

    def start(self, name, *arguments, **sections):
        self.brokers.append(ReloadableBroker(self.folder / f"{name}.toml", *arguments, **sections))
        return self.brokers[-1]

    def build_settings(self, flow=":flowsTo"):
        rules = self.folder / "water.rq"
        rules.write_text(RULE % flow)
        customers = "?s a :Customer ; :at ?junction"
        queries = {
            "outage": f"SELECT ?s ?v {{ {customers} BIND({is_cut_off(flow)} AS ?v) }}",
            "complaints": f"SELECT ?s ?v ?t {{ {customers} ; :calledAt ?t FILTER {is_cut_off(flow)} BIND(1 AS ?v) }}",
            "meters": "SELECT ?s ?v { ?s :meter ?v }",
        }
        histories = {name: {"query": query, "key": "s", "value": "v"} for name, query in queries.items()}
        histories["complaints"]["time"] = "t"
        return {"inference": {"rules": [str(rules)]}, "history": histories}

    def follow(self):
        directory = f"--set=store.history_directory={self.folder}/histories"
        return self.start("follower", "--follow", self.leader.http, directory, history=self.build_settings()["history"])

    def load(self, turtle):
        path = self.folder / "street.ttl"
        path.write_text(f"{PREFIX} {turtle} .")
        assert cli.run(["load", str(path), "--data", str(self.data)]) == 0

    def run_without_settings(self, *updates):
        """Run a broker for the leader's directory, on a port that the follower does not know."""
        running = RunningBroker.start("--data", str(self.data), memory=False)
        try:
            for text in updates:
                update(running, text)
        finally:
            running.stop()

    def wait_for(self, follower):
        wait_until(lambda: following(follower)["sequence"] == journal(self.leader)["last_sequence"])


@pytest.fixture
def site(tmp_path):
    site = Site(tmp_path)
    yield site
    for broker in site.brokers:
        if broker.running.alive:
            print(broker.running.log[-4000:])  # pytest shows this if the test has failed
            broker.running.kill()


def assert_all_supplied(broker, *customers):
    assert read_values(broker, "outage") == [(customer, "false") for customer in customers]
    assert read_values(broker, "complaints") == []
    assert broker.health()["status"] == "ok"


def watch_outages(broker):
    subscriber = Subscriber(broker.running.ws, compression=None)
    subscriber.subscribe(f"{PREFIX} SELECT ?s {{ ?s a :Customer ; :at ?junction FILTER {is_cut_off(':flowsTo')} }}")
    return subscriber


@pytest.mark.parametrize("is_reload", [True, False])
def test_history_that_is_added_with_its_rule_begins_after_the_inference(site, is_reload):
    if is_reload:
        site.leader.reload(**site.build_settings())
    else:
        site.leader.running.stop()
        site.leader.write(**site.build_settings())
        site.leader.start()
    assert_all_supplied(site.leader, "bakery")
    update(site.leader, "INSERT DATA { :main :shut true }")
    assert read_values(site.leader, "outage") == [("bakery", "false"), ("bakery", "true")]
    assert read_values(site.leader, "complaints") == [("bakery", "1")]


@pytest.mark.parametrize("stop", ["stop", "kill"])
def test_load_into_a_stopped_broker_is_one_change_with_its_inference(site, stop):
    site.leader.reload(**site.build_settings())
    follower = site.follow()
    with watch_outages(follower) as subscriber:
        getattr(site.leader.running, stop)()
        site.load(f":brewery a :Customer ; :at :mill ; :calledAt {NOON}")
        site.load(STREET)
        site.leader.start()
        site.wait_for(follower)
        assert subscriber.all_so_far() == []
    assert_all_supplied(site.leader, "bakery", "brewery")
    assert parse_rows(get_history(follower, "outage"))[1:] == read_points(site.leader, "outage")[1:]
    assert parse_rows(get_history(follower, "complaints")) == []


def test_history_that_reads_nothing_inferred_gets_the_points_of_each_load(site):
    site.leader.reload(**site.build_settings())
    follower = site.follow()
    site.leader.running.stop()
    site.load(f"{STREET} . :bakery :meter 2")
    site.load(":bakery :meter 3")
    site.leader.start()
    update(site.leader, "DELETE WHERE { :bakery :meter ?v } ; INSERT DATA { :bakery :meter 4 }")
    site.wait_for(follower)
    assert read_values(site.leader, "meters") == [("bakery", value) for value in "1234"]
    assert parse_rows(get_history(follower, "meters"))[1:] == read_points(site.leader, "meters")[1:]


@pytest.mark.parametrize("is_followed", [False, True])
def test_start_without_the_settings_leaves_no_trace(site, is_followed):
    site.leader.reload(**site.build_settings())
    follower = site.follow()
    with watch_outages(follower) as subscriber:
        site.leader.running.stop()
        if is_followed:
            site.leader.write()
            site.leader.start()
            wait_until(lambda: following(follower)["leader_sequence"] == journal(site.leader)["last_sequence"])
            site.leader.running.stop()
            site.leader.write(**site.build_settings())
        else:
            site.run_without_settings()
        site.leader.start()
        site.wait_for(follower)
        assert subscriber.all_so_far() == []
    assert_all_supplied(site.leader, "bakery")
    assert [row[::2] for row in parse_rows(get_history(follower, "outage"))] == [("bakery", "false")]


def test_updates_without_the_rules_are_a_missing_period_only_where_the_rules_matter(site):
    site.leader.reload(**site.build_settings())
    follower = site.follow()
    with watch_outages(follower) as subscriber:
        site.leader.running.stop()
        readings = [f"DELETE WHERE {{ :bakery :meter ?v }} ; INSERT DATA {{ :bakery :meter {n} }}" for n in (2, 3)]
        site.run_without_settings(f"INSERT DATA {{ {STREET} }}", *readings)
        site.leader.start()
        site.wait_for(follower)
        assert subscriber.all_so_far() == []
    for broker in (site.leader, follower):
        response = get_history(broker, "outage")
        assert [row[::2] for row in parse_rows(response)] == [("bakery", "false"), ("brewery", "false")]
        assert "Triplewire-Missing" in response.headers
        assert parse_rows(get_history(broker, "complaints")) == []
    assert read_values(site.leader, "meters") == [("bakery", "1"), ("bakery", "2"), ("bakery", "3")]
    assert parse_rows(get_history(follower, "meters"))[1:] == read_points(site.leader, "meters")[1:]


def test_first_data_that_arrives_without_the_settings_records_no_outage(site):
    update(site.leader, "CLEAR ALL")
    site.leader.reload(**site.build_settings())
    site.leader.running.stop()
    site.run_without_settings(f"INSERT DATA {{ {TOWN} }}")
    site.leader.start()
    assert [row[::2] for row in parse_rows(get_history(site.leader, "outage"))] == [("bakery", "false")]


def test_history_that_is_removed_and_added_with_its_rule_records_no_outage(site):
    settings = site.build_settings()
    site.leader.reload(**settings)
    site.leader.reload("--yes", history={"meters": settings["history"]["meters"]})
    site.leader.reload(**settings)
    assert_all_supplied(site.leader, "bakery")


@pytest.mark.parametrize("occasion", ["reload", "stop", "kill", "follower is down"])
def test_renaming_an_inferred_property_in_a_rule_and_its_histories_records_nothing(site, occasion):
    site.leader.reload(**site.build_settings())
    follower = site.follow()
    update(site.leader, "INSERT DATA { :well a :Source ; :at :market }")  # changes the rows of the new query only
    update(site.leader, "DELETE WHERE { :well ?p ?o }")
    site.wait_for(follower)
    if occasion == "follower is down":
        follower.running.stop()
    if occasion in {"stop", "kill"}:
        getattr(site.leader.running, occasion)()
        site.load(STREET)
        site.leader.write(**site.build_settings(":supplies"))
        site.leader.start()
    else:
        site.leader.reload(**site.build_settings(":supplies"))
        update(site.leader, f"INSERT DATA {{ {STREET} }}")
    if occasion == "follower is down":
        follower.start()
    update(site.leader, "INSERT DATA { :north :shut true }")
    site.wait_for(follower)
    expected = [("bakery", "false"), ("brewery", "false"), ("brewery", "true")]
    assert read_values(site.leader, "outage") == expected
    assert [row[::2] for row in parse_rows(get_history(follower, "outage"))] == expected
    for broker in (site.leader, follower):
        assert parse_rows(get_history(broker, "complaints")) == []


def test_inference_that_changes_too_many_rows_is_followed_by_an_evaluation(site):
    customers = " . ".join(f":c{number:03} a :Customer ; :at :market" for number in range(300))
    update(site.leader, f"INSERT DATA {{ {customers} }}")
    site.leader.running.stop()
    site.leader.write(**site.build_settings(), limits={"state_rows_per_query": 100, "result_rows": 100})
    site.leader.start()
    assert {value for _, value in read_values(site.leader, "outage")} == {"false"}


@pytest.mark.interop
@pytest.mark.parametrize("is_takeover", [False, True])
def test_brokers_on_kafka_change_their_histories_together_with_the_rules(site, kafka, is_takeover):
    topic = f"--set=journal.kafka={kafka.address}", f"--set=journal.topic=rules-{time.time_ns()}"
    writer, replica = (
        site.start(name, *topic, f"--set=store.history_directory={site.folder / name}", **site.build_settings())
        for name in ("writer", "replica")
    )
    update(replica, f"INSERT DATA {{ {TOWN} }}")
    if is_takeover:
        replica.reload(**site.build_settings(":supplies"))
        writer.running.stop()
        wait_until(lambda: HTTP.post(f"{replica.http}/update", data={"update": "INSERT DATA {}"}).is_success)
        writer.write(**site.build_settings(":supplies"))
        writer.start()
    else:
        writer.reload(**site.build_settings(":supplies"))
    for broker in (replica, writer):
        update(broker, "INSERT DATA { :main :shut true }")
        assert [row[2] for row in parse_rows(get_history(broker, "outage"))] == ["false", "true"]
