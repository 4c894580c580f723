"""Options of the `history` commands: their types, and each group of them as one argument."""

from __future__ import annotations

import functools
import inspect
import os
import re
import sys
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar, cast

import click
from pyoxigraph import NamedNode

from triplewire.clients.commands.common import Access, access_options, url_option
from triplewire.clients.historic.loading.loading import load_into_broker, load_offline, open_parts
from triplewire.clients.historic.loading.online import ChunkSettings, OnlineSettings
from triplewire.clients.historic.part_files import PartFiles
from triplewire.clients.protocol.addresses import Addresses
from triplewire.clients.settings import ClientSettings
from triplewire.clients.sparql import SparqlClient

from .progress import progress_bar

if TYPE_CHECKING:
    from triplewire.clients.historic.spark.session import Session

_DURATION = re.compile(r"(\d+(?:\.\d+)?)\s*(ms|s|m|h|d)", re.ASCII)
_UNITS = {"ms": "milliseconds", "s": "seconds", "m": "minutes", "h": "hours", "d": "days"}
C = TypeVar("C", bound="Callable[..., object]")

_URGENCY = 6  # a load lets everybody else's updates go first
_DEFAULTS = ChunkSettings()
# Set where spark-submit has started us: it says which master.
_SUBMITTED = "PYSPARK_GATEWAY_PORT"


class Duration(click.ParamType):  # type: ignore[type-arg]  # generic from click 8.2 on
    """`500ms`, `10s`, `5m`, `1h` or `2d` as a timedelta."""

    name = "duration"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> timedelta:
        """Not negative; what click has made already stays."""
        if isinstance(value, timedelta):
            return value
        found = _DURATION.fullmatch(str(value).strip())
        if found is None:
            self.fail(f"{value!r} is no duration; 500ms, 10s, 5m, 1h and 2d are", param, ctx)
        try:
            return timedelta(**{_UNITS[found[2]]: float(found[1])})
        except OverflowError:
            self.fail(f"{value!r} is too long", param, ctx)


class Time(click.ParamType):  # type: ignore[type-arg]  # generic from click 8.2 on
    """`2026-05-04T10:00:00Z`, or `now`; local where it has no zone."""

    name = "time"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> datetime:
        """With a zone."""
        if isinstance(value, datetime):
            return value
        text = str(value).strip()
        if text == "now":
            return datetime.now(UTC)
        try:
            moment = datetime.fromisoformat(text)
            return (moment if moment.tzinfo is not None else moment.astimezone()).astimezone(UTC)
        except (ValueError, OverflowError):
            self.fail(f"{text!r} is no time; 2026-05-04T10:00:00Z and 2026-05-04 are", param, ctx)


class Share(click.ParamType):  # type: ignore[type-arg]  # generic from click 8.2 on
    """A part of all: `1%`, or `0.01`."""

    name = "share"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> float:
        """Within 0 and 1."""
        text = str(value).strip()
        try:
            share = float(text.removesuffix("%")) / (100 if text.endswith("%") else 1)
        except ValueError:
            share = -1.0
        if not 0 <= share <= 1:
            self.fail(f"{text!r} is no share; 1% and 0.01 are", param, ctx)
        return share


@dataclass(frozen=True, slots=True)
class SparkChoice:
    """Which Spark does the work."""

    master: str
    settings: tuple[tuple[str, str], ...] = ()

    @property
    def is_local(self) -> bool:
        """Whether executors see the folders of this machine."""
        return self.master.startswith("local")

    def session(self, *, is_short: bool = False) -> Session:
        """Start it; it ends with the command.  `is_short` is for little data, which it then handles in seconds.

        Raises:
            click.ClickException: it is not installed.
            NoJava: there is no Java for it.
        """
        try:
            # Most commands need no Spark
            from triplewire.clients.historic.spark.internals import is_spark_running  # noqa: PLC0415
            from triplewire.clients.historic.spark.session import spark_session  # noqa: PLC0415
        except ModuleNotFoundError as error:
            if (error.name or "").split(".")[0] not in {"pyspark", "py4j", "pandas", "pyarrow", "numpy"}:
                raise
            raise click.ClickException(
                f"this needs Spark, and {error.name} is not installed: pip install 'triplewire[spark]'"
            ) from error
        is_ours = not is_spark_running()
        session = spark_session(self.master, "triplewire history", dict(self.settings), is_short=is_short)
        if is_ours:
            click.get_current_context().call_on_close(session.stop)
        return session


@dataclass(frozen=True, slots=True)
class Pace:
    """How a load shares a running broker with others."""

    chunks: ChunkSettings
    give_up_s: float
    anew: bool


@dataclass(frozen=True, slots=True)
class Destination:
    """A running broker, or the directory of one that is not running."""

    url: str
    data: Path | None
    engine: str | None
    graph: str | None
    access: Access = field(repr=False)

    @property
    def name(self) -> str:
        """The URL or the directory."""
        return self.url if self.data is None else str(self.data)

    def load(self, directory: str, pace: Pace, spark: SparkChoice) -> None:
        """Load the parts in a directory, with a bar and a line on standard error in the end.

        Raises:
            ClientError, BrokerError, JournalDamaged, OSError: it can't be done; the message says what to do.
        """
        files = open_parts(directory, spark.session)
        if self.data is None:
            self._online(files, pace)
        else:
            self._offline(files, self.data)

    def client(self) -> SparqlClient:
        """A client of the running broker, whose updates let all others go first."""
        settings = self.access.settings(ClientSettings(urgency=_URGENCY))
        return SparqlClient(
            self.url, settings=settings, authorization=self.access.authorization(Addresses.of(self.url))
        )

    def _online(self, files: PartFiles, pace: Pace) -> None:
        online = OnlineSettings(chunks=pace.chunks, give_up_s=pace.give_up_s, graph=self.graph)
        with self.client() as client, progress_bar("loading", files.lines, "quads") as told:
            loaded = load_into_broker(files, client, self.url, online, anew=pace.anew, told=told)
        if loaded.anew:
            _say("the broker had lost what it had been sent: everything was sent again")
        before = f"; {loaded.before:,} were loaded before" if loaded.before else ""
        _say(f"{loaded.lines:,} quads loaded in {_took(loaded.lines, loaded.seconds)}{before}")

    def _offline(self, files: PartFiles, data: Path) -> None:
        with progress_bar("loading", files.size, "bytes") as told:
            seconds = load_offline(files, data, engine=self.engine, graph=self.graph, told=told)
        _say(f"{files.lines:,} quads loaded into {data} in {_took(files.lines, seconds)}")


def _took(lines: int, seconds: float) -> str:
    return f"{seconds:.1f} s ({lines / max(seconds, 1e-9):,.0f}/s)"


def _say(text: str) -> None:
    print(text, file=sys.stderr)


def _grouped(name: str, make: Callable[..., object], *options: Callable[..., Any]) -> Callable[[C], C]:
    """A decorator that gives a command these options as one argument `name`, which `make` makes of their values."""

    def decorate(command: C) -> C:
        @functools.wraps(command)
        def with_group(*args: Any, **given: Any) -> object:
            values = {key: given.pop(key) for key in inspect.signature(make).parameters}
            return command(*args, **given, **{name: make(**values)})

        for option in reversed(options):
            with_group = option(with_group)
        return cast("C", with_group)

    return decorate


def _pace(chunk_ms: float, chunk_least: int, chunk_most: int, give_up: float, anew: bool) -> Pace:
    if chunk_least > chunk_most:
        raise click.UsageError("--chunk-min is larger than --chunk-max")
    chunks = ChunkSettings(target_s=chunk_ms / 1000, least_lines=chunk_least, most_lines=chunk_most)
    return Pace(chunks, give_up, anew)


def _spark(master: str | None, spark_conf: tuple[str, ...]) -> SparkChoice:
    if master is None:
        master = "" if _SUBMITTED in os.environ else "local[*]"
    return SparkChoice(master, tuple(map(_setting, spark_conf)))


def _setting(text: str) -> tuple[str, str]:
    key, equals, value = text.partition("=")
    if not equals or not key.startswith("spark."):
        raise click.UsageError(f"--spark-conf {text!r} is not like spark.executor.memory=4g")
    return key, value


def _iri(_: click.Context, __: click.Parameter, value: str | None) -> str | None:
    if value is not None:
        try:
            NamedNode(value)
        except ValueError as error:
            raise click.BadParameter(f"{value!r} is no absolute IRI: {error}") from error
    return value


destination_options = _grouped(
    "destination",
    Destination,
    url_option,
    access_options,
    click.option(
        "--data",
        type=click.Path(file_okay=False, path_type=Path),
        help="Load into the data directory of a broker that is not running, instead of --url.",
    ),
    click.option(
        "--engine",
        type=click.Choice(["memory", "disk"]),
        help="With --data: store.engine of the broker.  [as the directory is; memory for a new one]",
    ),
    click.option(
        "--graph",
        metavar="IRI",
        callback=_iri,
        help="Put triples that name no graph into this one, not the default graph.",
    ),
)
pace_options = _grouped(
    "pace",
    _pace,
    click.option(
        "--chunk-ms",
        metavar="MS",
        type=click.FloatRange(min=1),
        default=_DEFAULTS.target_s * 1000,
        show_default=True,
        help="Longest time that one chunk may take the broker, while other updates wait.",
    ),
    click.option(
        "--chunk-min",
        "--chunk-least",
        "chunk_least",
        metavar="N",
        type=click.IntRange(min=1),
        default=_DEFAULTS.least_lines,
        show_default=True,
        help="Smallest chunk, in quads.",
    ),
    click.option(
        "--chunk-max",
        "--chunk-most",
        "chunk_most",
        metavar="N",
        type=click.IntRange(min=1),
        default=_DEFAULTS.most_lines,
        show_default=True,
        help="Largest chunk, in quads.",
    ),
    click.option(
        "--give-up",
        type=click.FloatRange(min=0),
        default=OnlineSettings().give_up_s,
        show_default=True,
        metavar="SECONDS",
        help="How long to wait for a broker that is unreachable.",
    ),
    click.option(
        "--restart/--resume",
        "--anew/--resume",
        "anew",
        default=False,
        help="Start from the beginning, or continue an interrupted load.  [--resume]",
    ),
)
spark_options = _grouped(
    "spark",
    _spark,
    click.option("--master", metavar="URL", help="Spark master.  [local[*]; with spark-submit: its own]"),
    click.option("--spark-conf", metavar="KEY=VALUE", multiple=True, help="Set one Spark setting."),
)
