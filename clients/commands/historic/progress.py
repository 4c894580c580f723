"""Progress displays for the terminal, with the amount done, the rate and the remaining time."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from rich.console import Console
from rich.progress import (
    BarColumn,
    Progress,
    SpinnerColumn,
    TaskProgressColumn,
    TextColumn,
    TimeElapsedColumn,
    TimeRemainingColumn,
)

from triplewire.broker.runtime.progress import print_progress
from triplewire.clients.commands.progress_columns import RateColumn, RunningTimeColumn


@contextmanager
def show_spinner(description: str) -> Iterator[None]:
    """Show a spinner on a terminal while a task of unknown size runs."""
    if not sys.stderr.isatty():
        yield
        return
    columns = (SpinnerColumn(), TextColumn("{task.description}"), TimeElapsedColumn())
    with Progress(*columns, console=Console(stderr=True), transient=True) as progress:
        progress.add_task(description, total=None)
        yield


@contextmanager
def progress_bar(description: str, total: int, unit: str) -> Iterator[Callable[[int], None]]:
    """Yield a function that takes the total amount completed and updates a progress bar.

    Without a terminal, long work prints lines instead. The amount in the first call counts for the bar but
    not for the rate.
    """
    if not sys.stderr.isatty():
        with print_progress(description, unit, total) as lines:
            yield lambda completed: lines.add(completed - lines.count)
        return
    columns = (
        TextColumn("{task.description}"),
        BarColumn(),
        TaskProgressColumn(),
        RateColumn(unit),
        TimeRemainingColumn(),
        RunningTimeColumn(),
    )
    with Progress(*columns, console=Console(stderr=True)) as progress:
        task = progress.add_task(description, total=total, start=False)
        last_completed = -1

        def update_progress(completed: int) -> None:
            nonlocal last_completed
            if 0 <= last_completed <= completed:
                progress.update(task, completed=completed)
            else:  # This is the first call, or the work has restarted.
                progress.reset(task, completed=completed)
            last_completed = completed

        yield update_progress
