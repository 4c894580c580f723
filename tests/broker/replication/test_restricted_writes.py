"""Forwarded writes of clients that have rights to only some graphs."""

import pytest
from support.cluster_clients import PERMISSIONS, assert_rights_apply_to_updates, log_in, register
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


@pytest.mark.slow
def test_leader_applies_forwarded_updates_with_the_rights_of_their_clients(tmp_path, request):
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
        memory=False,
    )
    request.addfinalizer(follower.stop)
    operator, sensor = (log_in(follower, register(follower, name)) for name in ("operator", "sensor"))
    assert_rights_apply_to_updates(follower, operator, sensor)
