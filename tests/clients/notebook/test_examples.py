"""Tests that run the example notebook in a real kernel."""

import base64
from pathlib import Path

import nbformat
import pytest
from nbclient import NotebookClient
from support.waiting import TIMEOUT_S

pytestmark = pytest.mark.slow

EXAMPLES = Path(__file__).parents[3] / "docs" / "examples"
NOTEBOOK = EXAMPLES / "live-temperatures.ipynb"


def execute_notebook(monkeypatch, tmp_path):
    """Run the notebook, and return its cells by ID. An exception in a cell is raised here."""
    monkeypatch.setenv("IPYTHONDIR", str(tmp_path))
    notebook = nbformat.read(NOTEBOOK, as_version=4)
    NotebookClient(notebook, timeout=TIMEOUT_S, resources={"metadata": {"path": str(tmp_path)}}).execute()
    return {cell.id: cell for cell in notebook.cells}


@pytest.mark.parametrize("path", sorted(EXAMPLES.glob("*.ipynb")), ids=lambda path: path.stem)
def test_example_notebooks_have_no_stored_outputs(path):
    notebook = nbformat.read(path, as_version=4)
    nbformat.validate(notebook)

    for cell in notebook.cells:
        if cell.cell_type == "code":
            assert (cell.outputs, cell.execution_count) == ([], None)


def test_notebook_starts_broker_and_draws_chart(monkeypatch, tmp_path):
    monkeypatch.delenv("TRIPLEWIRE_URL", raising=False)

    cells = execute_notebook(monkeypatch, tmp_path)

    types = cells["query"].outputs[0]["data"]["text/plain"]
    assert "datetime64[us, UTC]" in types
    assert "Float64" in types
    (output,) = cells["live"].outputs
    assert output["data"]["text/plain"] == "Temperatures: temperature over at"
    assert base64.b64decode(output["data"]["image/png"]).startswith(b"\x89PNG")
    table = cells["measure"].outputs[-1]["data"]["text/plain"]
    assert [line.split()[1:] for line in table.splitlines()[2:]] == [
        ["11", "17.0", "18.25"],
        ["11", "21.5", "24.0"],
    ]
    assert cells["delete"].outputs[-1]["data"]["text/plain"].split()[:5] == ["change", "+", "22", "-", "11"]
    assert cells["close"].outputs[-1]["data"]["text/plain"] == "11"


def test_notebook_uses_running_broker_and_updates_chart_from_another_cell(monkeypatch, tmp_path, fresh_broker):
    monkeypatch.setenv("TRIPLEWIRE_URL", fresh_broker.http)
    notebook = nbformat.read(NOTEBOOK, as_version=4)
    code_cells = [cell for cell in notebook.cells if cell.cell_type == "code" and cell.id != "close"]
    # The number of images drawn so far depends on the machine's speed.
    redraw_code = (
        "while picture.drawn < 4: add_reading('kitchen', 30, 20); time.sleep(0.2)\npicture.stop(); picture.drawn"
    )
    notebook.cells = [*code_cells, nbformat.v4.new_code_cell(redraw_code)]
    client = NotebookClient(notebook, timeout=TIMEOUT_S, resources={"metadata": {"path": str(tmp_path)}})
    first = []
    client.on_cell_executed = lambda cell, **_: cell.id == "live" and first.append(cell.outputs[0]["data"]["image/png"])

    client.execute()

    (output,) = next(cell for cell in code_cells if cell.id == "live").outputs
    assert int(notebook.cells[-1].outputs[0]["data"]["text/plain"]) >= 4
    assert output["data"]["image/png"] != first[0]
