"""Live queries go on beside a geometry that cannot be evaluated, and /health names its row."""

from __future__ import annotations

import httpx
import pytest
from support.geometries import GEO, INSIDE, OUTSIDE, PROJECTED, YARD, wkt
from support.running import RunningBroker
from support.secured import SecuredBroker
from support.waiting import wait_until

from triplewire.clients import connect

pytestmark = pytest.mark.slow

VANS = "?v a x:Van ; x:at ?p . x:yard x:shape ?s"
SETTINGS = f"""
[sparql.prefixes]
x = "urn:x:"
geof = "http://www.opengis.net/def/function/geosparql/"

[alarms.outside]
query = "SELECT * {{ {VANS} }}"
key = "v"
when = "!geof:sfWithin(?p, ?s)"

[triggers.enter]
update = "INSERT {{ ?v x:visited x:yard }} WHERE {{ {VANS} FILTER(geof:sfWithin(?p, ?s)) }}"

[history.inside]
query = "SELECT ?v ?in {{ {VANS} BIND(IF(geof:sfWithin(?p, ?s), 1, 0) AS ?in) }}"
key = ["v"]
value = "in"
"""


@pytest.fixture
def broker(tmp_path):
    (tmp_path / "broker.toml").write_text(SETTINGS)
    broker = RunningBroker.start(f"--config={tmp_path}/broker.toml", f"--data={tmp_path}/data", memory=False)
    yield broker
    broker.kill()


def test_one_van_with_an_unsupported_position_affects_only_its_own_rows(broker):
    def move(name, position):
        client.update(f"{GEO} DELETE WHERE {{ x:{name} x:at ?p }} ; INSERT DATA {{ x:{name} x:at {position} }}")

    def read_problem():
        return httpx.get(f"{broker.http}/health").json().get("problems", {}).get("geometries", {}).get("reason", "")

    def select(pattern):
        return {str(row.v).strip("<>").removeprefix("urn:x:") for row in client.query(f"SELECT ?v {{ {pattern} }}")}

    geofence = f"SELECT ?v {{ {VANS} FILTER(geof:sfWithin(?p, ?s)) }}"
    with connect(broker.http) as client, client.live(geofence) as live:
        client.update(f"""{GEO} INSERT DATA {{
            x:yard x:shape {YARD} . x:oak a x:Tree ; x:at {PROJECTED} .
            x:a a x:Van ; x:at {INSIDE} . x:b a x:Van ; x:at {INSIDE} . x:c a x:Van }}""")
        move("b", PROJECTED)
        move("a", OUTSIDE)
        move("c", INSIDE)
        wait_until(lambda: select("?v <urn:triplewire:openAlarm> ?alarm") == {"a"})
        assert select("?v x:visited x:yard") == {"a", "b", "c"}
        wait_until(lambda: ["urn:x:c" in str(row.v) for row in live.rows] == [True])
        points = httpx.get(f"{broker.http}/history/inside", headers={"Accept": "text/csv"}).text.splitlines()
        last_values = {line.split(",")[0]: line.split(",")[-1] for line in points[1:]}
        assert last_values == {"urn:x:a": "0", "urn:x:b": "", "urn:x:c": "1"}

        owners = ["alarms.outside", "triggers.enter", "history.inside", "a subscription"]
        wait_until(lambda: all(owner in read_problem() for owner in owners))
        problem = read_problem()
        assert "<urn:x:b>" in problem and "25832" in problem and "oak" not in problem
        move("b", wkt("POINT(10.5)"))
        wait_until(lambda: "malformed" in read_problem())
        move("b", INSIDE)
        wait_until(lambda: not read_problem())


def test_unknown_unit_is_refused_and_an_unsupported_constant_gets_a_warning(broker):
    def query(call):
        return httpx.get(f"{broker.http}/query", params={"query": f"{GEO} ASK {{ ?v x:at ?p FILTER({call}) }}"})

    assert query("geof:area(?p, uom:metre) > 1").status_code == 400
    assert "25832" in query(f"geof:sfWithin(?p, {PROJECTED})").headers["Triplewire-Warning"]
    assert "Triplewire-Warning" not in query(f"geof:distance(?p, {INSIDE}, unit:M) > 1").headers


def test_only_the_log_names_the_row_if_the_broker_has_logins(tmp_path):
    (tmp_path / "broker.toml").write_text(SETTINGS.partition("[history")[0])
    with SecuredBroker(tmp_path, config=tmp_path / "broker.toml") as broker:
        data = f"x:yard x:shape {YARD} . x:secret a x:Van ; x:at {PROJECTED}"
        broker.update(f"{GEO} INSERT DATA {{ {data} }}").raise_for_status()
        headers = broker.owner_headers()
        wait_until(lambda: "geometries" in broker.http.get("/health", headers=headers).json().get("problems", {}))
        assert "urn:x:secret" not in broker.http.get("/health", headers=headers).text
        assert "<urn:x:secret>, because" in broker.running.log
        move = f"DELETE WHERE {{ x:secret x:at ?p }} ; INSERT DATA {{ x:other a x:Van ; x:at {PROJECTED} }}"
        broker.update(f"{GEO} {move}").raise_for_status()
        wait_until(lambda: "<urn:x:other>, because" in broker.running.log)


def test_subscription_that_is_slow_to_search_does_not_delay_the_report_for_a_trigger(tmp_path, request):
    (tmp_path / "broker.toml").write_text(SETTINGS.partition("[history")[0])
    broker = RunningBroker.start(f"--config={tmp_path}/broker.toml", "--set=limits.query_s=600")
    request.addfinalizer(broker.kill)

    def read_health():
        return httpx.get(f"{broker.http}/health").json()

    triples = "?a x:near ?p . ?b x:near ?q . ?c x:near ?r FILTER(geof:sfEquals(?p, ?q) && geof:sfEquals(?q, ?r))"
    with connect(broker.http) as client:
        client.update(f"{GEO} INSERT DATA {{ {' '.join(f'x:p{n} x:near {INSIDE} .' for n in range(1000))} }}")
        with client.live(f"SELECT ?a {{ {triples} }} LIMIT 1"):
            wait_until(lambda: read_health()["reading"])
            client.update(f"{GEO} INSERT DATA {{ x:yard x:shape {YARD} . x:b a x:Van ; x:at {PROJECTED} }}")
            wait_until(lambda: "triggers.enter" in str(read_health()["problems"]))


def test_query_with_a_history_clause_fails_only_for_its_own_rows(broker):
    clause = "SERVICE h:inside { [] h:key ?v ; h:value ?in }"
    where = f"{{ ?v x:at ?p FILTER(geof:sfWithin(?p, {YARD})) }} {clause}"
    query = f"{GEO} PREFIX h: <urn:triplewire:history:> SELECT ?v {{ {where} }}"
    with connect(broker.http) as client:
        client.update(
            f"{GEO} INSERT DATA {{ x:yard x:shape {YARD} . x:a a x:Van ; x:at {INSIDE} . x:oak x:at {PROJECTED} }}"
        )
        assert len(list(client.query(query))) == 1
        client.update(f"{GEO} INSERT DATA {{ x:a x:at {PROJECTED} }}")
        assert httpx.get(f"{broker.http}/query", params={"query": query}).status_code == 400
