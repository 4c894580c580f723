"""Console displays of the monitoring example: current values, and observations that have stopped reporting."""

from __future__ import annotations

from typing import IO

from pyoxigraph import Literal, NamedNode
from rich.console import Console
from rich.live import Live
from rich.table import Column, Table

from triplewire.broker.model import Term
from triplewire.clients import ClientSettings, Solution
from triplewire.jsap import Profile

from .services import MonitoringConsumer

DISPLAY_COLUMN_NAMES = ("location", "label", "value", "unit", "time")
# Added to the profile at load time, so that a profile without this query also works.
STALE_OBSERVATION_QUERY_OVERRIDES = {
    "queries.SILENT_OBSERVATIONS.sparql": "SELECT ?observation ?location ?label ?time WHERE {"
    " ?observation a sosa:Observation ; rdfs:label ?label ; sosa:hasFeatureOfInterest ?location ; sosa:resultTime ?time"
    " FILTER(?time < NOW() - 'PT5M'^^xsd:duration) }"
}


class ObservationValuesDisplay(MonitoringConsumer):
    """Display of the current observation values: a live table on a terminal, otherwise one line per change."""

    def __init__(self, profile: Profile, output_file: IO[str], settings: ClientSettings | None = None) -> None:
        super().__init__(profile, "OBSERVATIONS_VALUES", settings=settings)
        self._console = Console(file=output_file)
        self._output_file = output_file
        self._table_cells_by_row_key: dict[tuple[Term | None, ...], list[str]] = {}

    async def run(self) -> None:
        """Display the values until canceled.

        Raises:
            ClientError: The broker is unreachable at startup or rejects the subscription.
        """
        if not self._console.is_terminal:
            await self.stay_subscribed()
            return
        with Live(console=self._console, get_renderable=self._build_table, refresh_per_second=4):
            await self.stay_subscribed()

    def on_added(self, rows: list[Solution]) -> None:
        """Show new observation values in the table, or print one line for each if the output is not a terminal."""
        for row in rows:
            cells = [_format_term(row[name]) for name in DISPLAY_COLUMN_NAMES]
            self._table_cells_by_row_key[_row_key(row)] = cells
            if not self._console.is_terminal:
                self._output_file.write("\t".join(cells) + "\n")
        self._output_file.flush()

    def on_removed(self, rows: list[Solution]) -> None:
        """Drop replaced values and deleted observations from the table."""
        for row in rows:
            self._table_cells_by_row_key.pop(_row_key(row), None)

    def _build_table(self) -> Table:
        table = Table(*(Column(name, overflow="fold") for name in DISPLAY_COLUMN_NAMES))
        for cells in sorted(self._table_cells_by_row_key.values()):
            table.add_row(*cells)
        return table


def _row_key(row: Solution) -> tuple[Term | None, ...]:
    return tuple(row.get(name) for name in ("observation", *DISPLAY_COLUMN_NAMES))


def _format_term(term: Term) -> str:
    """Format a term for display: the text of a literal, or the last segment of an IRI."""
    if isinstance(term, Literal):
        return term.value
    if isinstance(term, NamedNode):
        return term.value.rpartition("#")[2].rpartition("/")[2]
    return str(term)


class StaleObservationReporter(MonitoringConsumer):
    """Consumer that prints a line when an observation's value becomes too old, and another when a new value arrives."""

    def __init__(self, profile: Profile, output_file: IO[str], settings: ClientSettings | None = None) -> None:
        super().__init__(profile, "SILENT_OBSERVATIONS", settings=settings)
        self._output_file = output_file

    def on_added(self, rows: list[Solution]) -> None:
        """Report observations that have had no new value for too long."""
        self._print_rows("silent since", rows)

    def on_removed(self, rows: list[Solution]) -> None:
        """Report silent observations that have a new value or were deleted."""
        self._print_rows("no longer silent since", rows)

    def _print_rows(self, status: str, rows: list[Solution]) -> None:
        for row in rows:
            self._output_file.write(
                f"{_format_term(row['location'])}\t{_format_term(row['label'])}\t{status} {_format_term(row['time'])}\n"
            )
        self._output_file.flush()
