"""Which feeds apply their documents again after `triplewire restore --at`."""

from __future__ import annotations

from contextlib import closing
from datetime import UTC, datetime

import pytest
from support.stores import embedded

from triplewire.broker.model import Update
from triplewire.clients import cli
from triplewire.gates.connectors.message import InputMessage
from triplewire.gates.connectors.state.input_state import InputConnectorStateFile

DELIVERY_ID = "feed:0 digest"


@pytest.mark.parametrize("is_outside", [False, True])
def test_only_a_feed_with_an_undone_update_forgets_its_document(tmp_path, is_outside):
    names = ("before", "after")
    folder = tmp_path / ("outside" if is_outside else "data") / "inputs"
    with closing(embedded(data=str(tmp_path / "data"))) as store:
        folder.mkdir(parents=True)
        for name in names:
            with closing(InputConnectorStateFile(folder / f"{name}.db")) as state:
                message = InputMessage("feed", b"", datetime.now(UTC), delivery_id=DELIVERY_ID)
                (key,) = state.assign_idempotency_keys([message])
            store.apply_update(Update(f"INSERT DATA {{ <urn:{name}> <urn:p> 1 }}", idempotency_key=key.text))
    arguments = ["restore", str(tmp_path / "data"), "--data", str(tmp_path / "earlier"), "--at", "1"]
    if is_outside:
        for name in names:
            settings = ("url=http://127.0.0.1/feed", "every_s=60", f"directory={folder.parent}")
            arguments += [f"--set=inputs.{name}.{setting}" for setting in settings]
    else:
        folder = tmp_path / "earlier" / "inputs"
    assert cli.run(arguments) == 0
    for name in names:
        with closing(InputConnectorStateFile(folder / f"{name}.db")) as state:
            assert state.repeat_last_delivery(DELIVERY_ID) == (name == "before")
            assert state.list_topics() == {"feed:0"}
