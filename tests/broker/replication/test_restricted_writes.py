"""Forwarded writes of clients that have rights to only some graphs."""

import httpx
import pytest
from support.cluster_clients import PERMISSIONS, assert_rights_apply_to_updates, log_in, register
from support.feeds import build_post_settings, encode_readings
from support.numbered_readings import format_overrides
from support.running import RunningBroker

from triplewire.broker.errors import MalformedRequest
from triplewire.broker.model import GraphPrecondition, GraphStoreOperation, GraphStoreWrite, Update
from triplewire.broker.replication.restricted_writes import decode_restricted_write, encode_restricted_write
from triplewire.broker.rights import NO_RIGHTS, Rights


@pytest.mark.parametrize("rights", [NO_RIGHTS, Rights(frozenset({"", "urn:é"}), None, frozenset({"urn:w"}))])
def test_write_and_rights_survive_encoding(rights):
    for write in (
        Update("CLEAR\nALL", ("urn:a",), ("urn:b",), rights),
        GraphStoreWrite(GraphStoreOperation.MERGE, None, "<a:a> <a:a> <a:a> .\n", rights, True),
        GraphStoreWrite(GraphStoreOperation.DROP, "urn:w", "", rights, precondition=GraphPrecondition("", ["a"], [])),
    ):
        assert decode_restricted_write(encode_restricted_write(write).decode()) == write


@pytest.mark.parametrize("body", ["", "[]", '{"using": [], "using_named": []}\nCLEAR ALL'])
def test_write_without_rights_is_refused(body):
    with pytest.raises(MalformedRequest):
        decode_restricted_write(body)


def start_follower(tmp_path, request):
    """Start a secured leader, and return its follower, which has an input that writes to the default graph."""
    (tmp_path / "permissions.toml").write_text(PERMISSIONS)
    secure = "--secure", f"--set=security.permissions={tmp_path}/permissions.toml"
    leader = RunningBroker.start(*secure, f"--data={tmp_path}/leader", memory=False)
    request.addfinalizer(leader.stop)
    follower = RunningBroker.start(
        *secure,
        f"--follow={leader.http}",
        f"--set=security.directory={tmp_path}/follower",
        "--set=follow.identity=peer",
        f"--set=follow.credentials={tmp_path}/credentials.json",
        *(f"--set={setting}" for setting in format_overrides("inputs", {"readings": build_post_settings()})),
        memory=False,
    )
    request.addfinalizer(follower.stop)
    return follower


@pytest.mark.slow
@pytest.mark.promise
def test_leader_applies_posts_to_the_input_of_a_follower_with_the_rights_of_their_senders(tmp_path, request):
    follower = start_follower(tmp_path, request)

    def post_as(identity):
        headers = log_in(follower, register(follower, identity))
        return httpx.post(f"{follower.http}/inputs/readings", content=encode_readings(1, 2), headers=headers)

    assert post_as("sensor").status_code == 403
    assert post_as("operator").status_code == 200


@pytest.mark.slow
@pytest.mark.promise
def test_leader_applies_forwarded_updates_with_the_rights_of_their_clients(tmp_path, request):
    follower = start_follower(tmp_path, request)
    operator, sensor = (log_in(follower, register(follower, name)) for name in ("operator", "sensor"))
    assert_rights_apply_to_updates(follower, operator, sensor)
