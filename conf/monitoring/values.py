"""What the monitoring shows to people: the present values, and the observations that have fallen silent."""

from __future__ import annotations

from typing import IO, TYPE_CHECKING

from pyoxigraph import Literal, NamedNode
from rich.console import Console
from rich.live import Live
from rich.table import Table

from triplewire.broker.model import Term
from triplewire.clients import ClientSettings, Solution

from .services import Follower

if TYPE_CHECKING:
    from triplewire.jsap import Profile

COLUMNS = ("location", "label", "value", "unit", "time")
# Any profile of the monitoring does: what it lacks is set over it.
OVERRIDES = {
    "queries.SILENT_OBSERVATIONS.sparql": "SELECT ?observation ?location ?label ?time WHERE {"
    " ?observation a sosa:Observation ; rdfs:label ?label ; sosa:hasFeatureOfInterest ?location ; sosa:resultTime ?time"
    " FILTER(?time < NOW() - 'PT5M'^^xsd:duration) }"
}


class Values(Follower):
    """Shows OBSERVATIONS_VALUES on `out`: a table that lives on a terminal, or else a line for each change."""

    def __init__(self, profile: Profile, out: IO[str], settings: ClientSettings | None = None) -> None:
        super().__init__(profile, "OBSERVATIONS_VALUES", settings=settings)
        self._console = Console(file=out)
        self._out = out
        self._rows: dict[tuple[Term | None, ...], list[str]] = {}

    async def run(self) -> None:
        """Show it until cancelled.

        Raises:
            ClientError: the broker was away at the start, or refuses the subscription.
        """
        if not self._console.is_terminal:
            await self.follow()
            return
        with Live(console=self._console, get_renderable=self._table, refresh_per_second=4):
            await self.follow()

    def on_added(self, rows: list[Solution]) -> None:
        """New values."""
        for row in rows:
            cells = [_short(row[name]) for name in COLUMNS]
            self._rows[_key(row)] = cells
            if not self._console.is_terminal:
                self._out.write("\t".join(cells) + "\n")
        self._out.flush()

    def on_removed(self, rows: list[Solution]) -> None:
        """Values that were replaced, and observations that are gone."""
        for row in rows:
            self._rows.pop(_key(row), None)

    def _table(self) -> Table:
        table = Table(*COLUMNS)
        for cells in sorted(self._rows.values()):
            table.add_row(*cells)
        return table


def _key(row: Solution) -> tuple[Term | None, ...]:
    return tuple(row.get(name) for name in ("observation", *COLUMNS))


def _short(term: Term) -> str:
    """What a person wants to read of a term: a text, or the last part of an IRI."""
    if isinstance(term, Literal):
        return term.value
    if isinstance(term, NamedNode):
        return term.value.rpartition("#")[2].rpartition("/")[2]
    return str(term)


class Silence(Follower):
    """Follows SILENT_OBSERVATIONS: a line when the broker tells that a value is too old, and one when there is a new one."""

    def __init__(self, profile: Profile, out: IO[str], settings: ClientSettings | None = None) -> None:
        super().__init__(profile, "SILENT_OBSERVATIONS", settings=settings)
        self._out = out

    def on_added(self, rows: list[Solution]) -> None:
        """Too long without a value."""
        self._tell("silent since", rows)

    def on_removed(self, rows: list[Solution]) -> None:
        """There is a new value, or the observation is gone."""
        self._tell("no longer silent since", rows)

    def _tell(self, what: str, rows: list[Solution]) -> None:
        for row in rows:
            self._out.write(
                f"{_short(row['location'])}\t{_short(row['label'])}\t{what} {_short(row['time'])}\n"
            )
        self._out.flush()
