"""Deleting, renaming and backfilling over HTTP, and the rights for that."""

from __future__ import annotations

import sqlite3
from contextlib import closing

import pytest
from support.following import PREFIX
from support.running import RunningBroker
from support.secured import SecuredBroker
from support.value_histories import (
    EX,
    HTTP,
    OBSERVATIONS,
    VALUES,
    backfill,
    edit,
    format_observations,
    get_history,
    history_arguments,
    post_points,
    read_health,
    read_points,
    read_values,
    request_edit,
    set_value,
    update,
)

from triplewire.broker.model import HistoryEditRequest
from triplewire.broker.replication.write_format import encode_write
from triplewire.broker.wire.peers import PROTOCOL_HEADERS

TSV = "text/tab-separated-values"
DAYS = [f"2020-01-0{day}T00:00:00Z" for day in range(1, 6)]
PAIRS_QUERY = "SELECT * { ?s ?p ?v FILTER(STRSTARTS(STR(?p), 'urn:p')) }"


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    arguments = [*VALUES, *OBSERVATIONS, *history_arguments("pairs", PAIRS_QUERY, key="s,p")]
    arguments += history_arguments("copy", "SELECT * { ?s :never ?v BIND(1 AS ?p) }", key="s,p")
    arguments += history_arguments("recent", "SELECT * { ?s :never ?v, ?t }", time="t", max_age="P1D")
    arguments += history_arguments("codes", "SELECT * { ?s :never ?v, ?t }", time="t")
    broker = RunningBroker.start("--data", str(tmp_path_factory.mktemp("data")), *arguments, memory=False)
    yield broker
    broker.kill()


def test_deletion_selects_by_key_time_and_value_and_can_be_undone_once(broker):
    points = [("a", day, str(value)) for day, value in zip(DAYS, [99, 1, 99, 2, 99], strict=True)]
    backfill(broker, "observations", [*points, ("b", DAYS[2], 99)])
    selection = {"key": f"{EX}a", "from_": DAYS[1], "to": DAYS[4], "above": 2}
    cursor = get_history(broker, "observations").headers["Triplewire-Cursor"]
    assert edit(broker, "delete", "observations", **selection, dry_run="true") == {
        "deleted": 1,
        "kept": 0,
        "edit": None,
    }
    assert read_points(broker, "observations", after=cursor) == []
    edit_id = edit(broker, "delete", "observations", **selection)["edit"]
    assert read_points(broker, "observations", key=f"{EX}a") == points[:2] + points[3:]
    assert get_history(broker, "observations", after=cursor).status_code == 410
    newest, *_ = HTTP.get(f"{broker.http}/history/observations/edits").json()["edits"]
    assert (newest["edit"], newest["kind"], newest["points"]) == (edit_id, "delete", 1)
    assert edit(broker, "undo", "observations", edit=edit_id) == {"restored": 1}
    assert read_points(broker, "observations", key=f"{EX}a") == points
    assert request_edit(broker, "undo", "observations", edit=edit_id).status_code == 404


def test_list_of_edits_continues_before_an_edit(broker):
    first, second = (backfill(broker, "observations", [("paged", day, 1)])["edit"] for day in DAYS[:2])
    url = f"{broker.http}/history/observations/edits?before={second}"
    page = HTTP.get(url).json()
    assert (page["edits"][0]["edit"], page["next"]) == (first, None)
    for edit_id in (second, first):
        edit(broker, "undo", "observations", edit=edit_id)
    assert HTTP.get(url).status_code == 404


def test_edits_leave_the_value_that_the_dataset_has(broker):
    set_value(broker, "a", 1)
    counts = backfill(broker, "values", [("a", DAYS[0], 0), ("a", DAYS[1], ""), ("a", "2999-01-01", 5)])
    assert (counts["stored"], counts["skipped"]) == (2, 1)
    plan = edit(broker, "delete", "values", key=f"{EX}a", dry_run="true")
    counts = edit(broker, "delete", "values", key=f"{EX}a")
    assert plan == counts | {"edit": None}
    assert (counts["deleted"], counts["kept"]) == (2, 1)
    assert read_values(broker) == [("a", "1")]


def test_rename_changes_one_column_and_exported_points_are_posted_without_loss(broker):
    values = ["1", "2.50", "1e0", "true", '"a\\tb\\"\\n"@en', "[]", '"1.1"^^xsd:float', "123456789012345678", ":x"]
    for number, value in enumerate(values):
        update(
            broker, f"PREFIX xsd: <http://www.w3.org/2001/XMLSchema#> INSERT DATA {{ :old <urn:p{number}> {value} }}"
        )
    update(broker, "DELETE WHERE { :old ?p ?v } ; INSERT DATA { [] <urn:p> 1 }")
    assert edit(broker, "rename", "pairs", key_s=f"{EX}old", new_key_s=f"{EX}new")["moved"] == 2 * len(values)
    assert len(read_values(broker, "pairs", key=f"{EX}new")) == 2 * len(values)
    assert request_edit(broker, "rename", "pairs", key=f"{EX}old", new_key=f"{EX}new").status_code == 404
    exported = get_history(broker, "pairs", format="tsv").content
    assert post_points(broker, "copy", exported).json()["skipped"] == 0
    assert get_history(broker, "copy", format="tsv").content == exported


def test_backfill_counts_expired_points_and_stores_nothing_from_a_bad_body(broker):
    body = f"?key\t?time\t?value\n<urn:a>\t{DAYS[0]}\t1\n<urn:a>\t2999-01-01\t2\n"
    assert post_points(broker, "recent", f"{body}wrong\n").status_code == 400
    assert post_points(broker, "recent", body, "text/plain").status_code == 415
    assert read_points(broker, "recent") == []
    counts = post_points(broker, "recent", body).json()
    assert (counts["stored"], counts["expired"]) == (1, 1)


@pytest.mark.slow
def test_backfill_of_several_records_is_stored_whole(broker):
    points = [(f"many{n % 3}", f"{1000 + n // 4:04}-01-0{n % 4 + 1}T00:00:00Z", str(n)) for n in range(20_000)]
    assert backfill(broker, "observations", points)["stored"] == len(points)
    assert read_points(broker, "observations", key=[f"{EX}many{n}" for n in range(3)]) == sorted(points)


@pytest.mark.parametrize(
    ("action", "parameters"),
    [
        ("delete", {}),
        ("delete", {"above": 1}),
        ("delete", {"key": "a", "form": DAYS[0]}),
        ("delete", {"key": "a", "dry_run": "yes"}),
        ("delete", {"key": "a", "above": "nan"}),
        ("delete", {"key": "a", "above": 5, "below": 1}),
        ("delete", {"to": ""}),
        ("rename", {"key": "a"}),
        ("rename", {"new_key": "a"}),
        ("rename", {"key": ["a", "b"], "new_key": "c"}),
        ("undo", {}),
    ],
)
def test_unclear_request_is_refused(broker, action, parameters):
    assert request_edit(broker, action, "observations", **parameters).status_code == 400


@pytest.mark.parametrize("new_key", ["relative", "<relative>", '"1"^^<relative>', f"{EX}stays"])
def test_rename_to_an_invalid_or_the_same_key_is_refused(broker, new_key):
    backfill(broker, "observations", [("stays", DAYS[0], 1)])
    assert request_edit(broker, "rename", "observations", key=f"{EX}stays", new_key=new_key).status_code == 400


def test_invalid_edit_from_another_broker_does_not_stop_the_recording(broker):
    head = '{"history":"values","id":"x","part":0,"kind":"backfill","graphs":null,"key_columns":1,"time":false}'
    text = f'history-edit {head}\n[["<urn:a>",[1],[2],[1],[null]],["no term",[1],[2],[1],[null]]]'
    body = encode_write(HistoryEditRequest(text))
    assert HTTP.post(f"{broker.http}/journal/write", content=body, headers=PROTOCOL_HEADERS).status_code == 200
    assert read_points(broker, key="urn:a") == []
    assert read_health(broker)["status"] == "ok"


PERMISSIONS = """
[clients.operator]
scopes = ["query", "update"]
read = ["default"]
write = ["default"]

[clients.device]
scopes = ["query", "update"]
read = ["default"]
append = ["default"]

[clients.stranger]
scopes = ["update"]
write = ["*"]

[clients.reader]
scopes = ["query"]
read = ["*"]
write = ["*"]
"""


@pytest.mark.slow
def test_only_a_client_that_may_write_changes_the_past(tmp_path):
    settings = [f"store.data={tmp_path / 'data'}", *(each.removeprefix("--set=") for each in OBSERVATIONS)]
    with SecuredBroker(tmp_path, *settings, permissions=PERMISSIONS) as broker:
        for client, time, value in [("operator", DAYS[0], -2), ("device", DAYS[0], -20), ("device", DAYS[1], -3)]:
            text = f"{PREFIX} INSERT DATA {{ {format_observations(('a', time, value))} }}"
            assert broker.update(text, broker.headers(client)).status_code == 200
        for client, status in [("device", 403), ("stranger", 404), ("reader", 403), ("operator", 200)]:
            headers = broker.headers(client) | {"Content-Type": TSV}
            url = "/history/observations"
            assert broker.http.delete(url, params={"to": "2000-01-01"}, headers=headers).status_code == status
            assert broker.http.post(url, content="?key\t?time\t?value\n", headers=headers).status_code == status
        assert broker.http.get("/history", headers=broker.headers("stranger")).status_code == 403
    with closing(sqlite3.connect(tmp_path / "data/history/observations.sqlite")) as connection:
        assert connection.execute("SELECT number FROM points ORDER BY time").fetchall() == [(-2,), (-3,)]


def test_undoing_a_backfill_removes_only_what_it_added(broker):
    points = [("mixed", DAYS[1], "1"), ("mixed", DAYS[3], "3")]
    correction = ("mixed", DAYS[4], "4")
    first_id = backfill(broker, "observations", points)["edit"]
    wrong_id = backfill(broker, "observations", [("mixed", day, 1) for day in DAYS])["edit"]
    backfill(broker, "observations", [correction])
    assert edit(broker, "undo", "observations", edit=wrong_id) == {"restored": 1, "removed": 2}
    assert read_points(broker, "observations", key=f"{EX}mixed") == [*points, correction]
    assert edit(broker, "undo", "observations", edit=first_id) == {"restored": 0, "removed": 2}


def test_rename_drops_a_removal_while_the_new_key_has_a_value(broker):
    old_points = [("former", DAYS[0], 1), ("former", DAYS[1], ""), ("former", DAYS[2], 2), ("former", DAYS[4], "")]
    backfill(broker, "values", [*old_points, ("latter", DAYS[3], 3)])
    assert edit(broker, "rename", "values", key=f"{EX}former", new_key=f"{EX}latter")["dropped"] == 1
    assert [point[2] for point in read_points(broker, key=f"{EX}latter")] == ["1", "", "2", "3"]


def test_same_number_with_another_datatype_does_not_count_as_replaced(broker):
    def store(*values):
        return backfill(broker, "values", [("retyped", f"{2000 + n}-01-01", value) for n, value in enumerate(values)])

    def read_terms():
        return get_history(broker, "values", key=f"{EX}retyped", format="tsv").text

    store("21.1", "7", "0.00005", "3.5", 2**60, "4")
    before = read_terms()
    result = store("21.1e0", "7e0", "5e-5", "3.6e0", 2**60 + 1, '"4"', "5")
    assert (result["stored"], result["replaced"]) == (7, 3)
    edit(broker, "undo", "values", edit=result["edit"])
    assert read_terms() == before


def test_csv_round_trip_changes_nothing_and_new_rows_join_the_stored_keys(broker):
    def read_terms():
        return get_history(broker, "codes", format="tsv").text

    terms = ['"00815"', '"72"', "72", "1.5e0", '"true"', "false", '"urn:a"', "<geo:1,2>", '"a\\nb"@en', "_:b", '""']
    lines = [f"{key}\t{2000 + year}-01-01\t{value}\n" for key in terms for year, value in enumerate(terms)]
    post_points(broker, "codes", "".join(["?key\t?time\t?value\n", *lines])).raise_for_status()
    before = read_terms()
    assert post_points(broker, "codes", get_history(broker, "codes").content, "text/csv").json()["replaced"] == 0
    assert read_terms() == before
    post_points(broker, "codes", "key,time,value\n00815,2020-01-01,1\n007,2020-01-01,1\n", "text/csv")
    assert {line.split("\t")[0] for line in read_terms().splitlines() if "2020" in line} == {'"00815"', '"007"'}
