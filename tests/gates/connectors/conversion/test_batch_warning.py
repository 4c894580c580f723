"""The warning about an input whose batches can cost a history points."""

import pytest

from triplewire.broker.config import Config, HistoryConfig
from triplewire.broker.config.connectors import InputConfig
from triplewire.gates.connectors.conversion.template import MessageToUpdateConverter

INSERT = 'INSERT DATA { [] <urn:v> ?v ; <urn:note> "DELETE" }'
REPLACE = "delete where { <urn:s> <urn:v> ?old } ; INSERT DATA { <urn:s> <urn:v> ?v }"
HISTORIES = {
    "states": HistoryConfig(query="SELECT * { ?s <urn:v> ?v }", key=("s",), value="v"),
    "readings": HistoryConfig(query="SELECT * { ?s <urn:v> ?v ; <urn:t> ?t }", key=("s",), value="v", time="t"),
}


@pytest.mark.parametrize(
    ("update", "batch", "names"), [(REPLACE, 1, []), (INSERT, 20, ["states"]), (REPLACE, 20, ["states", "readings"])]
)
def test_warning_names_the_histories_that_can_lose_points(caplog, update, batch, names):
    config = InputConfig(url="mqtt://127.0.0.1/t", update=update, bindings={"v": "$body"}, batch=batch)

    MessageToUpdateConverter("inputs.meters", config, Config(history=HISTORIES))

    assert [name for name in HISTORIES if f"history.{name}" in caplog.text] == names
