"""Tests for forwarding updates to the leader."""

import pytest

from triplewire.broker.config import FollowConfig, PathsConfig
from triplewire.broker.errors import Forbidden
from triplewire.broker.model import GraphStoreOperation, GraphStoreWrite, Update
from triplewire.broker.replication.forwarder import AppliedRecordTracker, UpdateForwarder
from triplewire.broker.rights import ALL_RIGHTS, Rights


@pytest.mark.parametrize(
    "rights", [Rights(writable_graphs=frozenset()), Rights(readable_graphs=frozenset({"urn:g"}))]
)
async def test_write_by_a_client_with_restricted_rights_is_refused_instead_of_forwarded_to_the_leader(rights):
    """The leader would apply the write with the follower's rights instead of the client's."""
    forwarder = UpdateForwarder(
        FollowConfig(url="http://leader:8000"), PathsConfig(), None, AppliedRecordTracker()
    )
    try:
        for request in (
            Update("CLEAR ALL", rights=rights),
            GraphStoreWrite(GraphStoreOperation.DROP, None, rights=rights),
        ):
            with pytest.raises(Forbidden, match=r"follows http://leader:8000.*send the update there"):
                await forwarder.submit(request)
    finally:
        await forwarder.close()
    assert rights != ALL_RIGHTS
