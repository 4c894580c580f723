"""What a chart shows: named series of points out of a DataFrame, and their picture.

Nothing of matplotlib's global state is touched, so that any thread can draw.
"""

from __future__ import annotations

import io
import os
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

from .live import Live

SERIES: Final = 50  # more than that nobody can tell apart
AT: Final = "heard at"
_DOTS: Final = 200  # a line of fewer points shows each
_NAMES: Final = 12  # a longer legend covers what it explains
_IRI: Final = re.compile(r"[A-Za-z][A-Za-z0-9+.-]*:\S")
_LONG: Final = 6  # texts that stand upright


@dataclass(frozen=True, slots=True)
class Series:
    """One line: its name, and as many x as y; an x is a number, a moment of UTC without its zone, or a text."""

    name: str
    x: Any
    y: np.ndarray[Any, np.dtype[np.float64]]


@dataclass(frozen=True, slots=True)
class Choice:
    """What a user wants to see: variables of the answer, without question marks.

    Without `x` the rows that came are shown, at the moment when each came.  `by` makes a series for each of its values.
    `points` is the number of points of each series, of which the last are shown.
    """

    x: str | None
    y: tuple[str, ...]
    by: str | None = None
    points: int = 5_000

    def data(self, live: Live) -> pd.DataFrame:
        """What there is to show now."""
        if self.x is not None:
            return live.frame
        came = live.changes
        came = came[came.index.get_level_values("change") == "+"]
        return came.assign(**{AT: came.index.get_level_values("at")})

    def check(self, data: pd.DataFrame) -> None:
        """Raises ValueError where a variable is not there, or y is no number."""
        wanted = [name for name in (self.x, *self.y, self.by) if name is not None]
        unknown = [name for name in wanted if name not in data.columns]
        if unknown:
            there = ", ".join(name for name in data.columns if name != AT) or "none"
            raise ValueError(f"{', '.join(unknown)}: not a variable of the query; there are {there}")
        for name in self.y:
            _numbers(name, data[name])

    def series(self, data: pd.DataFrame) -> list[Series]:
        """The points, those of each series in the order of x; points without x or y are left out.  Raises as `check`."""
        self.check(data)
        x = AT if self.x is None else self.x
        made = []
        for value, part in self._parts(data):
            for name in self.y:
                points = pd.DataFrame({"x": part[x].array, "y": _numbers(name, part[name])}).dropna()
                points = _sorted(points).tail(self.points)
                made.append(
                    Series(_name(name, value, len(self.y)), _plain(points["x"]), points["y"].to_numpy())
                )
        return made

    def _parts(self, data: pd.DataFrame) -> Iterator[tuple[Any, pd.DataFrame]]:
        if self.by is None:
            yield None, data
            return
        yield from data.groupby(self.by, sort=True, observed=True)


def _name(variable: str, value: Any, variables: int) -> str:
    if value is None:
        return variable
    return str(value) if variables == 1 else f"{value} {variable}"


def _numbers(name: str, cells: pd.Series[Any]) -> np.ndarray[Any, np.dtype[np.float64]]:
    """Cells as doubles, which a picture is content with."""
    if not pd.api.types.is_numeric_dtype(cells.dtype):
        for cell in cells.dropna():
            if not isinstance(cell, Number):
                text = str(cell)[:60]
                raise ValueError(f"{name} is not a number everywhere: {text!r}")  # noqa: TRY004 - of its value
    return np.array(
        [np.nan if cell is pd.NA or cell is None else float(cell) for cell in cells], dtype=np.float64
    )


def _sorted(points: pd.DataFrame) -> pd.DataFrame:
    if pd.api.types.is_string_dtype(points["x"].dtype):
        return points
    return points.sort_values("x", kind="stable")


def _plain(cells: pd.Series[Any]) -> Any:
    """For matplotlib, which takes no types of pandas' own."""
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


def new_figure(size: tuple[float, float]) -> Figure:
    """An empty one of so many inches."""
    figure = Figure(figsize=size, layout="constrained")
    FigureCanvasAgg(figure)
    return figure


def draw(figure: Figure, series: Sequence[Series], labels: tuple[str, str], title: str, note: str) -> None:
    """Lines over numbers and moments, bars over texts; `note` says in small letters how things stand."""
    figure.clear()
    axes = figure.subplots()
    shown = [one for one in series if len(one.y)][:SERIES]
    if any(one.x.dtype == object for one in shown):
        _bars(axes, shown)
    else:
        _lines(axes, shown)
    axes.set_xlabel(labels[0])
    axes.set_ylabel(labels[1])
    axes.set_title(title)
    axes.grid(visible=True, alpha=0.3)
    if len(shown) > 1 or (shown and shown[0].name != labels[1]):
        axes.legend(*(part[:_NAMES] for part in axes.get_legend_handles_labels()), fontsize="small")
    if not shown:
        axes.text(0.5, 0.5, "no points yet", transform=axes.transAxes, ha="center", va="center", alpha=0.6)
    more = len([one for one in series if len(one.y)]) - len(shown)
    notes = [text for text in (note, f"{more} more series are not shown" if more else "") if text]
    if notes:
        figure.supxlabel("; ".join(notes), fontsize="small", x=0.01, ha="left")


def say(figure: Figure, text: str) -> None:
    """A sentence instead of a picture."""
    figure.clear()
    figure.text(0.5, 0.5, text, ha="center", va="center", wrap=True)


def shortened(names: Sequence[str]) -> list[str]:
    """IRIs without the beginning that all of them have, up to a `/`, `#` or `:`; other names as they are."""
    common = re.match(r".*[/#:]", os.path.commonprefix(names))  # noqa: RUF071 - characters are meant
    if common is None or not all(_IRI.match(name) and len(name) > common.end() for name in names):
        return list(names)
    return [name[common.end() :] for name in names]


def png(figure: Figure) -> bytes:
    """The picture's bytes."""
    into = io.BytesIO()
    figure.savefig(into, format="png")
    return into.getvalue()


def _lines(axes: Axes, shown: Sequence[Series]) -> None:
    for one, name in zip(shown, shortened([one.name for one in shown]), strict=True):
        axes.plot(one.x, one.y, label=name, marker="." if len(one.y) <= _DOTS else None)
    if any(np.issubdtype(one.x.dtype, np.datetime64) for one in shown):
        locator = AutoDateLocator()  # type: ignore[no-untyped-call]
        axes.xaxis.set_major_locator(locator)
        axes.xaxis.set_major_formatter(ConciseDateFormatter(locator))  # type: ignore[no-untyped-call]


def _bars(axes: Axes, shown: Sequence[Series]) -> None:
    places: dict[Any, int] = {}
    for one in shown:
        for text in one.x:
            places.setdefault(str(text), len(places))
    width = 0.8 / len(shown)
    names = shortened([one.name for one in shown])
    for number, one in enumerate(shown):
        aside = (number - (len(shown) - 1) / 2) * width
        axes.bar([places[str(text)] + aside for text in one.x], one.y, width, label=names[number])
    axes.set_xticks(range(len(places)), shortened(list(places)), rotation=90 if len(places) > _LONG else 0)
