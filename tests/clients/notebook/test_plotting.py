"""Tests of how series are plotted."""

import io

import numpy as np
import pytest
from PIL import Image

from triplewire.clients.notebook.plotting import (
    MAX_PLOTTED_SERIES,
    PlotSeries,
    create_figure,
    draw_message_instead_of_plot,
    plot_series,
    render_png,
    strip_common_namespace,
)


def series(name="t", x=(1.0, 2.0), y=(3.0, 4.0), dtype=float):
    return PlotSeries(name, np.array(x, dtype=dtype), np.array(y, dtype=float))


def plot(*all_series, note=""):
    figure = create_figure((4, 3))
    plot_series(figure, all_series, ("x", "y"), "title", note)
    (axes,) = figure.axes
    return figure, axes


def test_numeric_series_are_lines_with_legend():
    _, axes = plot(series("a"), series("b", y=(5.0, 6.0)))

    assert [line.get_ydata().tolist() for line in axes.lines] == [[3, 4], [5, 6]]
    assert [text.get_text() for text in axes.get_legend().get_texts()] == ["a", "b"]
    assert (axes.get_title(), axes.get_xlabel(), axes.get_ylabel()) == ("title", "x", "y")
    assert plot(series("y"))[1].get_legend() is None, "the axis has that name already"
    assert plot(series("a"))[1].get_legend() is not None


@pytest.mark.slow
def test_timestamp_series_use_date_axis():
    figure, axes = plot(series(x=("2026-05-04", "2026-05-05"), dtype="datetime64[us]"))
    render_png(figure)

    (line,) = axes.lines
    first, last = axes.convert_xunits(line.get_xdata())
    assert last - first == 1
    assert axes.xaxis.get_offset_text().get_text().startswith("2026-May")


def test_series_with_text_x_values_are_drawn_as_grouped_bars():
    a = series("a", x=("hall", "attic"), dtype=object)
    _, axes = plot(a, series("b", x=("attic",), y=(1.0,), dtype=object))

    assert [label.get_text() for label in axes.get_xticklabels()] == ["hall", "attic"]
    assert [bar.get_height() for bar in axes.patches] == [3, 4, 1]
    assert axes.patches[1].get_x() + axes.patches[1].get_width() <= axes.patches[2].get_x() + 1e-9


def test_series_beyond_the_maximum_are_not_drawn_and_a_note_gives_their_number():
    figure, axes = plot(*(series(str(number)) for number in range(MAX_PLOTTED_SERIES + 2)), note="old")

    assert len(axes.lines) == MAX_PLOTTED_SERIES
    assert figure.get_supxlabel() == "old; 2 more series are not shown"


def test_empty_series_show_placeholder():
    _, axes = plot(series(x=(), y=()))

    assert [text.get_text() for text in axes.texts] == ["no points yet"]


def test_rendered_png_has_the_figure_size_and_drawing_a_message_removes_the_axes():
    figure, _ = plot(series())
    assert Image.open(io.BytesIO(render_png(figure))).size == (400, 300)

    draw_message_instead_of_plot(figure, "no number")
    assert figure.axes == []
    assert figure.texts[0].get_text() == "no number"


@pytest.mark.parametrize(
    ("names", "short"),
    [
        (["http://x/a", "http://x/b"], ["a", "b"]),
        (["http://x/y#aa", "http://x/y#ab"], ["aa", "ab"]),
        (["urn:room:hall"], ["hall"]),
        (["http://x/a", "urn:b"], ["http://x/a", "urn:b"]),
        (["http://x/", "http://x/b"], ["http://x/", "http://x/b"]),
        (["http://x/a", "http"], ["http://x/a", "http"]),
        (["12:01", "12:02"], ["12:01", "12:02"]),
        (["a: b", "a: c"], ["a: b", "a: c"]),
        (["t"], ["t"]),
        ([], []),
    ],
)
def test_common_namespace_is_stripped_from_iris_only(names, short):
    assert strip_common_namespace(names) == short
    assert len(set(short)) == len(set(names))


def test_legend_and_bar_labels_show_shortened_iris():
    _, lines = plot(series("urn:a"), series("urn:b"))
    assert [text.get_text() for text in lines.get_legend().get_texts()] == ["a", "b"]

    _, bars = plot(series(x=("urn:hall", "urn:attic"), dtype=object))
    assert [label.get_text() for label in bars.get_xticklabels()] == ["hall", "attic"]
