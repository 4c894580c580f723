"""Tests of where charts are shown."""

import pytest

from triplewire.clients.notebook.charts import PngFileChartOutput, in_notebook


def test_png_file_is_replaced_atomically(tmp_path):
    path = tmp_path / "chart.png"
    screen = PngFileChartOutput(path)
    screen.show(b"first", "words")
    with path.open("rb") as reader:
        screen.show(b"second", "words")
        assert reader.read() == b"first", "an open reader keeps the old image"

    assert path.read_bytes() == b"second"
    assert list(tmp_path.iterdir()) == [path]


def test_unwritable_file_raises_and_leaves_no_temporary_file(tmp_path):
    with pytest.raises(FileNotFoundError, match="absent"):
        PngFileChartOutput(tmp_path / "absent" / "chart.png").show(b"", "")
    folder = tmp_path / "folder"
    folder.mkdir()
    with pytest.raises(IsADirectoryError):
        PngFileChartOutput(folder).show(b"", "")

    assert list(tmp_path.iterdir()) == [folder]


def test_in_notebook_returns_false_outside_a_jupyter_kernel():
    """`test_examples.py` tests the output to a cell, in a real kernel."""
    assert not in_notebook()
