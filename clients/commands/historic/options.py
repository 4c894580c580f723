"""Parameter types and option groups of the `history` commands. A command receives each group as one argument."""

from __future__ import annotations

import functools
import inspect
import math
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar, cast

import click
from click.core import ParameterSource

from triplewire.broker.runtime.extras import describe_missing_extra
from triplewire.broker.values.graph_names import is_absolute_iri
from triplewire.broker.values.redaction import redact_url
from triplewire.broker.values.times import parse_time_option
from triplewire.clients.commands.common import (
    CredentialAndTlsOptions,
    apply_click_options,
    choose_load_target,
    credential_and_tls_options,
    timeout_option,
    url_option,
)
from triplewire.clients.commands.default_directory import find_default_directory
from triplewire.clients.commands.graph_options import GraphResolver, resolve_graph_option
from triplewire.clients.commands.help import SectionOption
from triplewire.clients.commands.waiting import WaitingTransport
from triplewire.clients.historic.errors import HistoryError, SparkRequired
from triplewire.clients.historic.loading.import_log import ImportOrigin
from triplewire.clients.historic.loading.online import (
    BULK_LOAD_HTTP_URGENCY,
    OnlineLoadSettings,
    UploadChunkSettings,
)
from triplewire.clients.historic.parts.report import RejectedRowLimit
from triplewire.clients.historic.spark.versions import check_installed_spark
from triplewire.clients.settings import ClientSettings
from triplewire.clients.sparql import SparqlClient

from .recording import ImportRecorder

if TYPE_CHECKING:
    from triplewire.clients.historic.spark.session import Session

CommandT = TypeVar("CommandT", bound="Callable[..., object]")

_DEFAULT_RETRIES = ClientSettings().retries
_DEFAULT_CHUNK_SETTINGS = UploadChunkSettings()
# spark-submit sets this variable, and also chooses the master.
_SPARK_SUBMIT_ENV_VARIABLE = "PYSPARK_GATEWAY_PORT"


class TimeParam(click.ParamType):  # type: ignore[type-arg]  # generic from click 8.2 on
    """Click type for ISO 8601 times and `now`. A time without a zone is local time."""

    name = "time"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> datetime:
        """Parse a time, and return it in UTC."""
        if isinstance(value, datetime):
            return value
        text = str(value).strip()
        if text == "now":
            return datetime.now(UTC)
        try:
            timestamp = parse_time_option(text)
            return (timestamp if timestamp.tzinfo is not None else timestamp.astimezone()).astimezone(UTC)
        except (ValueError, OverflowError):
            self.fail(f"{text!r} is not a time such as 2026-05-04T10:00:00Z or 2026-05-04", param, ctx)


class FractionParam(click.ParamType):  # type: ignore[type-arg]  # generic from click 8.2 on
    """Click type for a fraction between 0 and 1, written as `1%` or `0.01`."""

    name = "share"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> float:
        """Parse a percentage or a decimal number as a fraction between 0 and 1."""
        text = str(value).strip()
        try:
            share = float(text.removesuffix("%")) / (100 if text.endswith("%") else 1)
        except ValueError:
            share = -1.0
        if not 0 <= share <= 1:
            self.fail(f"{text!r} is not a share such as 1% or 0.01", param, ctx)
        return share


@dataclass(frozen=True, slots=True)
class SparkOptions:
    """The Spark master and the Spark settings from the command line. `is_disabled` stands for --no-spark."""

    master: str
    settings: tuple[tuple[str, str], ...] = ()
    is_disabled: bool = False

    @property
    def is_available(self) -> bool:
        """Whether Spark is installed, and the command may use it."""
        return not self.is_disabled and find_spec("pyspark") is not None

    def explain_need(self, error: SparkRequired, purpose: str) -> click.ClickException:
        """Return the error for a `purpose` that needs Spark, which is not available."""
        if find_spec("pyspark") is None:
            return click.ClickException(f"{error}; {describe_missing_extra(purpose, 'spark')}")
        return click.ClickException(f"{error}; {purpose} needs Spark, so leave out --no-spark")

    @property
    def is_local(self) -> bool:
        """Whether Spark runs on this machine, so that its executors can read local folders."""
        return self.master.startswith("local")

    def start_session(self, *, value_count: float = math.inf) -> Session:
        """Start a Spark session that stops when the command ends, tuned for `value_count` values.

        Raises:
            click.ClickException: Spark is not installed.
            JavaNotFound: There is no suitable Java.
        """
        try:
            check_installed_spark()
            # Imported here, because most commands do not need Spark.
            from triplewire.clients.historic.spark.internals import is_spark_running
            from triplewire.clients.historic.spark.session import spark_session
        except ModuleNotFoundError as error:
            if (error.name or "").split(".")[0] not in {"pyspark", "py4j", "pandas", "pyarrow", "numpy"}:
                raise
            raise click.ClickException(describe_missing_extra("this command", "spark")) from error
        owns_session = not is_spark_running()
        session = spark_session(self.master, "triplewire", dict(self.settings), value_count=value_count)
        if owns_session:
            click.get_current_context().call_on_close(session.stop)
        return session


@dataclass(frozen=True, slots=True)
class LoadPacingOptions:
    """Options for a load into a running broker: the size of each update, the retry time, and whether to resume."""

    chunk_settings: UploadChunkSettings
    retry_timeout_s: float
    restart_from_beginning: bool


@dataclass(frozen=True, slots=True)
class LoadDestination:
    """The target of a load: a running broker, or the data directory of a stopped broker."""

    url: str
    data: Path | None
    engine: str | None
    graph: str | None
    access: CredentialAndTlsOptions = field(repr=False)

    @property
    def display_name(self) -> str:
        """The broker's URL or the data directory."""
        return self.url if self.data is None else str(self.data)

    def create_recorder(self, origin: ImportOrigin) -> ImportRecorder:
        """Create the recorder for an import into this destination."""
        address = str(self.data.resolve()) if self.data is not None else redact_url(self.url).rstrip("/")
        return ImportRecorder(origin, address)

    def create_client(self, retries: int = _DEFAULT_RETRIES) -> SparqlClient:
        """Create a client for the running broker, whose updates have a low priority.

        Unlike a `CommandClient`, it repeats no lost write, because an import must check what the broker still has.
        """
        settings = self.access.build_settings(ClientSettings(urgency=BULK_LOAD_HTTP_URGENCY, retries=retries))
        return SparqlClient(
            self.url,
            settings=settings,
            authorization=self.access.create_token_source(self.url),
            transport=WaitingTransport(settings, self.access.timeout_s),
        )


def is_option_given(name: str) -> bool:
    """Return whether the running command's parameter `name` was set on the command line."""
    return click.get_current_context().get_parameter_source(name) is ParameterSource.COMMANDLINE


def _option_group(
    name: str, build_argument: Callable[..., object], *options: Callable[..., Any]
) -> Callable[[CommandT], CommandT]:
    """Return a decorator that adds `options` to a command, and passes `build_argument(**values)` as `name`."""

    def decorate(command: CommandT) -> CommandT:
        @functools.wraps(command)
        def with_group(*args: Any, **kwargs: Any) -> object:
            values = {key: kwargs.pop(key) for key in inspect.signature(build_argument).parameters}
            return command(*args, **kwargs, **{name: build_argument(**values)})

        return cast("CommandT", apply_click_options(options, with_group))

    return decorate


def _build_destination(
    url: str, data: Path | None, engine: str | None, graph: str | None, access: CredentialAndTlsOptions
) -> LoadDestination:
    # The dry run of a replacement counts the triples of the broker's graph.
    is_offline = is_option_given("out") or (is_option_given("dry_run") and not is_option_given("replaces_graph"))
    needs_no_broker = is_offline and not any(map(is_option_given, ("url", "data")))
    if data is None and not needs_no_broker:
        data = find_default_directory(may_be_stopped=True)
    url, access, data = choose_load_target(url, access, data, engine)
    if graph is not None and needs_no_broker and is_option_given("dry_run"):
        graph = GraphResolver(None).resolve(graph)  # the import itself will ask the broker for the prefix
    else:
        graph = resolve_graph_option(graph, None if data is not None or needs_no_broker else url, access)
    if graph is not None and not is_absolute_iri(graph):
        raise click.BadParameter(f"{graph!r} is not an absolute IRI", param_hint="--graph")
    return LoadDestination(url, data, engine, graph, access)


def _build_pacing_options(
    chunk_ms: float, chunk_min: int, chunk_max: int, give_up: float, restart: bool
) -> LoadPacingOptions:
    if chunk_min > chunk_max:
        raise click.UsageError("--chunk-min is larger than --chunk-max")
    chunks = UploadChunkSettings(target_duration_s=chunk_ms / 1000, min_lines=chunk_min, max_lines=chunk_max)
    return LoadPacingOptions(chunks, give_up, restart)


def _build_spark_options(master: str | None, spark_conf: tuple[str, ...]) -> SparkOptions:
    if master is None:
        master = "" if _SPARK_SUBMIT_ENV_VARIABLE in os.environ else "local[*]"
    return SparkOptions(master, tuple(map(_parse_spark_setting, spark_conf)))


def _parse_spark_setting(text: str) -> tuple[str, str]:
    key, equals, value = text.partition("=")
    if not equals or not key.startswith("spark."):
        raise click.UsageError(f"--spark-conf {text!r} is not like spark.executor.memory=4g")
    return key, value


load_destination_options = _option_group(
    "destination",
    _build_destination,
    url_option,
    credential_and_tls_options,
    timeout_option,
    click.option(
        "--data",
        type=click.Path(file_okay=False, path_type=Path),
        help="The broker's data directory, instead of --url and a login. The broker may be running or stopped.",
    ),
    click.option(
        "--engine",
        type=click.Choice(["memory", "disk"]),
        help="The engine of a stopped broker.  [as the directory is; memory for a new one]",
    ),
    click.option(
        "--graph",
        metavar="IRI",
        help="Put triples that name no graph into this one, not the default graph.",
    ),
)
_pacing_option = functools.partial(click.option, cls=SectionOption, section="Pacing and resuming")
load_pacing_options = _option_group(
    "pace",
    _build_pacing_options,
    _pacing_option(
        "--chunk-ms",
        metavar="MS",
        type=click.FloatRange(min=1),
        default=_DEFAULT_CHUNK_SETTINGS.target_duration_s * 1000,
        show_default=True,
        help="Longest time that one chunk may take the broker, while other updates wait.",
    ),
    _pacing_option(
        "--chunk-min",
        metavar="N",
        type=click.IntRange(min=1),
        default=_DEFAULT_CHUNK_SETTINGS.min_lines,
        show_default=True,
        help="Smallest chunk, in quads.",
    ),
    _pacing_option(
        "--chunk-max",
        metavar="N",
        type=click.IntRange(min=1),
        default=_DEFAULT_CHUNK_SETTINGS.max_lines,
        show_default=True,
        help="Largest chunk, in quads.",
    ),
    _pacing_option(
        "--give-up",
        type=click.FloatRange(min=0),
        default=OnlineLoadSettings().retry_timeout_s,
        show_default=True,
        metavar="SECONDS",
        help="How long to wait for a broker that is unreachable.",
    ),
    _pacing_option(
        "--restart/--resume",
        default=False,
        help="Start from the beginning, or continue an interrupted load.  [--resume]",
    ),
)
_spark_option = functools.partial(click.option, cls=SectionOption, section="Spark")
_spark_option_group = _option_group(
    "spark",
    _build_spark_options,
    _spark_option("--master", metavar="URL", help="Spark master.  [local[*]; with spark-submit: its own]"),
    _spark_option("--spark-conf", metavar="KEY=VALUE", multiple=True, help="Set one Spark setting."),
)


def spark_options(command: CommandT) -> CommandT:
    """Add Spark's options to a command, and make the command report a failed job by its cause."""
    return _spark_option_group(_translate_job_failures()(command))


@contextmanager
def _translate_job_failures() -> Iterator[None]:
    try:
        yield
    except Exception as error:
        # Spark's exception classes can be imported only if the extra is installed.
        if not type(error).__module__.startswith(("pyspark.", "py4j.")):
            raise
        from triplewire.clients.historic.spark.failures import describe_spark_failure

        raise click.ClickException(f"the Spark job failed: {describe_spark_failure(error)}") from error


def parse_rejection_limit(text: str) -> RejectedRowLimit:
    """Parse the value of --max-rejected. Raise `click.BadParameter` if it is invalid."""
    try:
        return RejectedRowLimit.parse(text)
    except HistoryError as error:
        raise click.BadParameter(str(error), param_hint="--max-rejected") from error
