"""Edits of histories that a secured follower forwards to its leader."""

from __future__ import annotations

import pytest
from support.cluster_clients import log_in, register
from support.running import RunningBroker
from support.value_histories import EX, HTTP, history_arguments, parse_rows

pytestmark = pytest.mark.slow

PERMISSIONS = """
[clients.peer]
scopes = ["update", "admin"]
read = ["*"]
write = ["*"]
[clients.auditor]
scopes = ["query", "admin"]
read = ["*"]
[clients.editor]
scopes = ["query", "update"]
read = ["urn:own", "urn:other"]
write = ["urn:own"]
[clients.reader]
scopes = ["query", "update"]
read = ["urn:own"]
[clients.device]
scopes = ["query", "update"]
read = ["urn:own"]
append = ["urn:own"]
"""
TIME = "2020-01-01T00:00:00Z"


def record_graph(name, graph):
    return history_arguments(name, f"SELECT * {{ GRAPH <{graph}> {{ ?s :result ?v ; :at ?t }} }}", time="t")


class EditingClient:
    """A client that is logged in at one broker."""

    def __init__(self, broker, identity):
        self._url = broker.http
        self._headers = log_in(broker, register(broker, identity))

    def backfill(self, name, sensor, value):
        body = f"?key\t?time\t?value\n<{EX}{sensor}>\t{TIME}\t{value}\n"
        headers = self._headers | {"Content-Type": "text/tab-separated-values"}
        return HTTP.post(f"{self._url}/history/{name}", content=body, headers=headers)

    def send(self, method, path, **parameters):
        return HTTP.request(method, f"{self._url}/{path}", params=parameters, headers=self._headers)

    def read_points(self, name):
        return parse_rows(self.send("GET", f"history/{name}", format="csv"))


def test_forwarded_edits_have_the_rights_of_their_clients(tmp_path, request):
    (tmp_path / "permissions.toml").write_text(PERMISSIONS)
    common = "--secure", f"--set=security.permissions={tmp_path}/permissions.toml", *record_graph("own", "urn:own")
    leader = RunningBroker.start(
        *common, *record_graph("different", "urn:other"), f"--data={tmp_path}/leader", memory=False
    )
    request.addfinalizer(leader.stop)
    follower = RunningBroker.start(
        *common,
        *record_graph("different", "urn:own"),
        f"--follow={leader.http}",
        f"--set=store.history_directory={tmp_path}/history",
        f"--set=security.directory={tmp_path}/follower",
        "--set=follow.identity=peer",
        f"--set=follow.credentials={tmp_path}/credentials.json",
        memory=False,
    )
    request.addfinalizer(follower.stop)
    auditors = [EditingClient(broker, "auditor") for broker in (leader, follower)]
    editor, reader, device = (EditingClient(follower, name) for name in ("editor", "reader", "device"))

    def assert_both_brokers_have(name, points):
        assert [auditor.read_points(name) for auditor in auditors] == [points, points]

    def read_last_sequence():
        return auditors[0].send("GET", "health").json()["journal"]["last_sequence"]

    editor.backfill("own", "a", 1).raise_for_status()
    editor.backfill("own", "b", 2).raise_for_status()
    editor.send("POST", "history/own/rename", key=f"{EX}b", new_key=f"{EX}c").raise_for_status()
    edit_id = editor.send("DELETE", "history/own", key=f"{EX}a").raise_for_status().json()["edit"]
    assert_both_brokers_have("own", [("c", TIME, "2")])

    last_sequence = read_last_sequence()
    for client in reader, device:
        assert client.backfill("own", "c", 3).status_code == 403
        assert client.send("DELETE", "history/own", key=f"{EX}c").status_code == 403
        assert client.send("POST", "history/own/rename", key=f"{EX}c", new_key=f"{EX}d").status_code == 403
        assert client.send("POST", "history/own/undo", edit=edit_id).status_code == 403
    # The leader records this history from another graph, which the follower may write but the editor may not.
    assert editor.backfill("different", "a", 1).status_code == 403
    assert read_last_sequence() == last_sequence
    assert_both_brokers_have("own", [("c", TIME, "2")])
    assert_both_brokers_have("different", [])

    editor.send("POST", "history/own/undo", edit=edit_id).raise_for_status()
    assert_both_brokers_have("own", [("a", TIME, "1"), ("c", TIME, "2")])
