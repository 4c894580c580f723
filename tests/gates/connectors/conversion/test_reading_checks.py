"""The checks of an input whose settings can cost a history points."""

import pytest

from triplewire.broker.config import Config, HistoryConfig
from triplewire.broker.config.connectors import InputConfig
from triplewire.broker.errors import InvalidSetting
from triplewire.gates.connectors.conversion.template import MessageToUpdateConverter

INSERT = 'INSERT DATA { [] <urn:v> ?v ; <urn:note> "DELETE" }'
REPLACE = "delete where { <urn:s> <urn:v> ?old } ; INSERT DATA { <urn:s> <urn:v> ?v }"
HISTORIES = {
    "states": HistoryConfig(query="SELECT * { ?s <urn:v> ?v }", key=("s",), value="v"),
    "readings": HistoryConfig(query="SELECT * { ?s <urn:v> ?v ; <urn:t> ?t }", key=("s",), value="v", time="t"),
}


@pytest.mark.parametrize(
    ("update", "batch", "names"), [(REPLACE, 1, []), (INSERT, 20, ["states"]), (REPLACE, 20, ["states"])]
)
def test_warning_names_the_histories_that_can_lose_points(caplog, update, batch, names):
    config = InputConfig(url="mqtt://127.0.0.1/t", update=update, bindings={"v": "$body"}, batch=batch)

    MessageToUpdateConverter("inputs.meters", config, Config(history=HISTORIES))

    assert [name for name in HISTORIES if f"history.{name}" in caplog.text] == names


@pytest.mark.parametrize(("condition", "is_warned"), [("!BOUND(?then) || ?then <= ?at", True), ("?v < 99", False)])
def test_update_that_compares_times_gets_a_warning_with_the_remedy(caplog, condition, is_warned):
    update = f"""DELETE {{ <urn:s> <urn:t> ?then }} INSERT {{ <urn:s> <urn:t> ?at }}
        WHERE {{ OPTIONAL {{ <urn:s> <urn:t> ?then }} FILTER({condition}) }}"""
    config = InputConfig(receive=True, update=update, bindings={"at": "$time"})
    MessageToUpdateConverter("inputs.meters", config, Config(history=HISTORIES))
    assert ('newest_by = "at"' in caplog.text) == is_warned


@pytest.mark.parametrize(("update", "path"), [(REPLACE, "time"), (INSERT, "$time")])
def test_newest_by_needs_a_time_that_the_update_replaces(update, path):
    with pytest.raises(InvalidSetting, match="newest_by"):
        MessageToUpdateConverter("inputs.a", InputConfig(update=update, bindings={"v": path}, newest_by="v"))
