"""Extracts named series of points from a DataFrame, and plots them.

This module does not use matplotlib's global state, so any thread can draw.
"""

from __future__ import annotations

import io
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from numbers import Number
from typing import Any, Final

import numpy as np
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.backends.backend_agg import FigureCanvasAgg
from matplotlib.dates import AutoDateLocator, ConciseDateFormatter
from matplotlib.figure import Figure

from triplewire.clients.common_prefix import find_common_prefix

from .live import Live

MAX_PLOTTED_SERIES: Final = 50  # more series cannot be told apart
ARRIVAL_TIME_COLUMN: Final = "received at"
_MAX_POINTS_WITH_MARKERS: Final = 200
_MAX_LEGEND_ENTRIES: Final = 12  # a longer legend would cover the plot
_IRI_PATTERN: Final = re.compile(r"[A-Za-z][A-Za-z0-9+.-]*:\S")
_MAX_UNROTATED_AXIS_LABELS: Final = 6  # more labels are rotated


@dataclass(frozen=True, slots=True)
class PlotSeries:
    """The name and the points of one line or set of bars. An x value is a number, a naive UTC timestamp, or text."""

    name: str
    x: Any
    y: np.ndarray[Any, np.dtype[np.float64]]


@dataclass(frozen=True, slots=True)
class ChartDataSelection:
    """The variables that a chart shows, named without question marks.

    Without `x_variable`, added rows are plotted at their time of arrival. `group_by_variable` gives one series for each
    of its values. Each series shows its last `max_points_per_series` points.
    """

    x_variable: str | None
    y_variables: tuple[str, ...]
    group_by_variable: str | None = None
    max_points_per_series: int = 5_000

    def select_rows_to_plot(self, live: Live) -> pd.DataFrame:
        """Return the rows to plot: the query's current results or, without `x_variable`, the recently added rows."""
        if self.x_variable is not None:
            return live.frame
        changes = live.changes
        changes = changes[changes.index.get_level_values("change") == "+"]
        return changes.assign(**{ARRIVAL_TIME_COLUMN: changes.index.get_level_values("at")})

    def validate_variables(self, data: pd.DataFrame) -> None:
        """Raise `ValueError` if a variable to plot is not a column of `data`, or a y variable is not numeric."""
        required = [name for name in (self.x_variable, *self.y_variables, self.group_by_variable) if name is not None]
        unknown = [name for name in required if name not in data.columns]
        if unknown:
            available = ", ".join(name for name in data.columns if name != ARRIVAL_TIME_COLUMN) or "none"
            raise ValueError(f"{', '.join(unknown)}: not a variable of the query; available: {available}")
        for name in self.y_variables:
            _to_float_array(name, data[name])

    def build_series(self, data: pd.DataFrame) -> list[PlotSeries]:
        """Return the series to plot, each sorted by x and without incomplete points.

        Raises like `validate_variables`.
        """
        self.validate_variables(data)
        x = ARRIVAL_TIME_COLUMN if self.x_variable is None else self.x_variable
        series = []
        for value, group in self._group_rows_into_series(data):
            for name in self.y_variables:
                points = pd.DataFrame({"x": group[x].array, "y": _to_float_array(name, group[name])}).dropna()
                points = _sort_by_x(points).tail(self.max_points_per_series)
                series.append(
                    PlotSeries(
                        _build_series_label(name, value, len(self.y_variables)),
                        _column_to_numpy_array(points["x"]),
                        points["y"].to_numpy(),
                    )
                )
        return series

    def _group_rows_into_series(self, data: pd.DataFrame) -> Iterator[tuple[Any, pd.DataFrame]]:
        if self.group_by_variable is None:
            yield None, data
            return
        yield from data.groupby(self.group_by_variable, sort=True, observed=True)


def _build_series_label(variable: str, value: Any, variable_count: int) -> str:
    if value is None:
        return variable
    return str(value) if variable_count == 1 else f"{value} {variable}"


def _to_float_array(name: str, cells: pd.Series[Any]) -> np.ndarray[Any, np.dtype[np.float64]]:
    """Convert a column to doubles, which are precise enough for a plot."""
    if not pd.api.types.is_numeric_dtype(cells.dtype):
        for cell in cells.dropna():
            if not isinstance(cell, Number):
                text = str(cell)[:60]
                raise ValueError(f"{name} has a value that is not a number: {text!r}")  # noqa: TRY004 - the value is wrong, not the argument's type
    return np.array([np.nan if cell is pd.NA or cell is None else float(cell) for cell in cells], dtype=np.float64)


def _sort_by_x(points: pd.DataFrame) -> pd.DataFrame:
    if pd.api.types.is_string_dtype(points["x"].dtype):
        return points
    return points.sort_values("x", kind="stable")


def _column_to_numpy_array(cells: pd.Series[Any]) -> Any:
    """Convert a column to a NumPy array, because matplotlib does not accept pandas' own types."""
    if isinstance(cells.dtype, pd.DatetimeTZDtype):
        return cells.dt.tz_convert("UTC").dt.tz_localize(None).to_numpy()
    if pd.api.types.is_datetime64_dtype(cells.dtype):
        return cells.to_numpy()
    if pd.api.types.is_numeric_dtype(cells.dtype):
        return cells.to_numpy(dtype=np.float64)
    texts = [str(cell) for cell in cells]
    if texts and all(isinstance(cell, Number) for cell in cells):
        return np.array([float(text) for text in texts])
    return np.array(texts, dtype=object)


def create_figure(size: tuple[float, float]) -> Figure:
    """Create an empty figure with a width and height in inches."""
    figure = Figure(figsize=size, layout="constrained")
    FigureCanvasAgg(figure)
    return figure


def plot_series(figure: Figure, series: Sequence[PlotSeries], labels: tuple[str, str], title: str, note: str) -> None:
    """Draw `series` on a figure: as lines if x holds numbers or timestamps, or as bars if it holds text.

    `note` is a status line in small print.
    """
    figure.clear()
    axes = figure.subplots()
    visible = [line for line in series if len(line.y)][:MAX_PLOTTED_SERIES]
    if any(line.x.dtype == object for line in visible):
        _draw_bars(axes, visible)
    else:
        _draw_lines(axes, visible)
    axes.set_xlabel(labels[0])
    axes.set_ylabel(labels[1])
    axes.set_title(title)
    axes.grid(visible=True, alpha=0.3)
    if len(visible) > 1 or (visible and visible[0].name != labels[1]):
        axes.legend(*(part[:_MAX_LEGEND_ENTRIES] for part in axes.get_legend_handles_labels()), fontsize="small")
    if not visible:
        axes.text(0.5, 0.5, "no points yet", transform=axes.transAxes, ha="center", va="center", alpha=0.6)
    hidden_count = len([line for line in series if len(line.y)]) - len(visible)
    notes = [text for text in (note, f"{hidden_count} more series are not shown" if hidden_count else "") if text]
    if notes:
        figure.supxlabel("; ".join(notes), fontsize="small", x=0.01, ha="left")


def draw_message_instead_of_plot(figure: Figure, text: str) -> None:
    """Replace the content of a figure with a message."""
    figure.clear()
    figure.text(0.5, 0.5, text, ha="center", va="center", wrap=True)


def strip_common_namespace(names: Sequence[str]) -> list[str]:
    """Remove the common prefix of IRIs, up to a `/`, `#` or `:`. Other names are returned unchanged."""
    namespace = re.match(r".*[/#:]", find_common_prefix(names))
    if namespace is None or not all(_IRI_PATTERN.match(name) and len(name) > namespace.end() for name in names):
        return list(names)
    return [name[namespace.end() :] for name in names]


def render_png(figure: Figure) -> bytes:
    """Render a figure as a PNG image."""
    buffer = io.BytesIO()
    figure.savefig(buffer, format="png")
    return buffer.getvalue()


def _draw_lines(axes: Axes, series: Sequence[PlotSeries]) -> None:
    for line, name in zip(series, strip_common_namespace([line.name for line in series]), strict=True):
        axes.plot(line.x, line.y, label=name, marker="." if len(line.y) <= _MAX_POINTS_WITH_MARKERS else None)
    if any(np.issubdtype(line.x.dtype, np.datetime64) for line in series):
        locator = AutoDateLocator()  # type: ignore[no-untyped-call]
        axes.xaxis.set_major_locator(locator)
        axes.xaxis.set_major_formatter(ConciseDateFormatter(locator))  # type: ignore[no-untyped-call]


def _draw_bars(axes: Axes, series: Sequence[PlotSeries]) -> None:
    positions: dict[Any, int] = {}
    for bars in series:
        for text in bars.x:
            positions.setdefault(str(text), len(positions))
    width = 0.8 / len(series)
    names = strip_common_namespace([bars.name for bars in series])
    for index, bars in enumerate(series):
        offset = (index - (len(series) - 1) / 2) * width
        axes.bar([positions[str(text)] + offset for text in bars.x], bars.y, width, label=names[index])
    axes.set_xticks(
        range(len(positions)),
        strip_common_namespace(list(positions)),
        rotation=90 if len(positions) > _MAX_UNROTATED_AXIS_LABELS else 0,
    )
