"""The last stage of an import into the dataset: the checks before the load, the load itself, and its summary."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING, Final

from triplewire.broker.dataset.directory.dataset_id import ensure_dataset_id
from triplewire.broker.errors import BrokerError, ClientError, ConnectionLost
from triplewire.broker.runtime.memory import measure_available_bytes
from triplewire.clients.commands.common import format_count, warn_of_expired_times
from triplewire.clients.commands.status import fetch_health
from triplewire.clients.historic.loading.corrections import Correction, Overlap, compare_with_dataset
from triplewire.clients.historic.loading.dataset_undo import has_unreplaced_readings
from triplewire.clients.historic.loading.import_log import ImportOrigin
from triplewire.clients.historic.loading.loading import load_into_broker, load_into_data_directory, open_part_files
from triplewire.clients.historic.loading.online import RETENTION_RAN_WARNING, OnlineLoadSettings
from triplewire.clients.historic.loading.other_series import describe_other_series
from triplewire.clients.historic.loading.overwriting import find_overwritten_results
from triplewire.clients.historic.loading.stored_readings import (
    BrokerLookup,
    ImportedQuads,
    QuadLookup,
    StoreLookup,
    read_readings,
)
from triplewire.clients.historic.overlap_warnings import describe_undecided
from triplewire.clients.historic.part_files import NQuadsPartFiles, PartFilesError
from triplewire.clients.historic.parts.output import hash_mapping_without_paths
from triplewire.clients.historic.plain.evaluation import format_quad
from triplewire.clients.historic.plain.preview import ImportPreview
from triplewire.clients.historic.plan import MappingPlan

from .doubts import Consent, print_doubts
from .earlier_imports import EarlierImports, choose_replaced_imports, find_earlier_imports, undo_replaced_imports
from .options import LoadDestination, LoadPacingOptions, SparkOptions
from .progress import progress_bar
from .recording import ImportRecorder
from .terminal import print_warning
from .turns import lock_target

if TYPE_CHECKING:
    from triplewire.broker.dataset.offline import OfflineRdfLoader

_MEMORY_BYTES_PER_QUAD: Final = 450
_MIN_CHECKED_MEMORY_BYTES: Final = 50_000_000
_NO_CONSENT: Final = Consent()


def load_into_dataset(
    directory: str,
    destination: LoadDestination,
    pace: LoadPacingOptions,
    spark: SparkOptions,
    origin: ImportOrigin | None = None,
    *,
    consent: Consent = _NO_CONSENT,
) -> None:
    """Load the parts in `directory`, with a progress bar and a final summary on standard error.

    With an `origin`, the load is an import: it corrects the results of observations, and can be undone. It needs
    `consent` to overwrite results that did not come from the same files, to join their series by a guess, and to
    replace or keep what the same files have stored with another mapping.

    Raises:
        click.ClickException: The user has not consented to that. Nothing was loaded.
        ClientError, BrokerError, JournalDamaged, OSError: The load failed. The message says what to do.
    """
    files = open_part_files(directory, spark.start_session)
    if files.has_points:
        raise PartFilesError(f"{directory} has the points of a history: repeat the import with --history")
    if origin is not None and not origin.mapping_hash:
        origin = replace(origin, mapping_hash=files.mapping_hash)
    with lock_target(None), destination.create_recorder(origin or ImportOrigin()) as recorder:
        load = _DatasetLoad(files, destination, None if origin is None else recorder, consent)
        if destination.data is None:
            load.load_into_running_broker(pace)
        else:
            load.load_into_stopped_broker(destination.data)


class _DatasetLoad:
    """One run of a load. Without a `recorder`, it only adds quads."""

    def __init__(
        self, files: NQuadsPartFiles, destination: LoadDestination, recorder: ImportRecorder | None, consent: Consent
    ) -> None:
        self._consent = consent
        self._files = files
        self._destination = destination
        self._recorder = recorder
        self._overlap = Overlap()
        self._has_compared = False

    def load_into_running_broker(self, pace: LoadPacingOptions) -> None:
        destination = self._destination
        settings = OnlineLoadSettings(
            chunk_settings=pace.chunk_settings, retry_timeout_s=pace.retry_timeout_s, target_graph=destination.graph
        )
        with destination.create_client() as client:
            if self._recorder is not None:
                lookup = BrokerLookup(client, pace.retry_timeout_s)
                self._compare_and_record(lookup, lookup.facts.id)
            if self._estimate_memory_bytes() >= _MIN_CHECKED_MEMORY_BYTES:
                with suppress(ClientError):  # Another server, or a secure broker, does not report its memory.
                    health = fetch_health(destination.url, destination.access)
                    self._check_memory(health.get("dataset", {}).get("free_memory_bytes"))
            with progress_bar("loading", self._files.total_lines, "quads") as on_progress:
                summary = load_into_broker(
                    self._files,
                    client,
                    destination.url,
                    settings,
                    corrections=self._overlap.corrections,
                    restart=pace.restart_from_beginning,
                    has_lines=self._has_first_readings,
                    on_write=self._confirm_write,
                    on_progress=on_progress,
                )
        if summary.restarted_after_data_loss:
            _print_status("the broker no longer had the data that it had acknowledged, so everything was sent again")
        text = (
            f"{summary.sent_line_count:,} quads loaded in {_format_rate(summary.sent_line_count, summary.duration_s)}"
        )
        if summary.previously_loaded_line_count:
            text += f"; {summary.previously_loaded_line_count:,} were loaded before"
        self._print_summary(text)
        warn_of_expired_times(client.expired_time_count)
        if summary.retention_may_have_run:
            _print_status(f"warning: {RETENTION_RAN_WARNING}")

    def load_into_stopped_broker(self, data: Path) -> None:

        def prepare(loader: OfflineRdfLoader) -> Sequence[Correction]:
            self._compare_and_record(StoreLookup(loader.store), ensure_dataset_id(data))
            self._check_memory(None if loader.is_on_disk else measure_available_bytes())
            return self._overlap.corrections

        files, destination = self._files, self._destination
        with progress_bar("loading", files.total_bytes, "bytes") as on_progress:
            seconds = load_into_data_directory(
                files,
                data,
                engine=destination.engine,
                graph=destination.graph,
                on_progress=on_progress,
                before_load=prepare,
            )
        self._print_summary(
            f"{files.total_lines:,} quads loaded into {data} in {_format_rate(files.total_lines, seconds)}"
        )

    def _confirm_write(self) -> None:
        if self._recorder is not None:
            self._recorder.confirm_write()

    def _compare_and_record(self, lookup: QuadLookup, dataset_id: str) -> None:
        if self._recorder is None:
            return
        graph = self._destination.graph
        earlier = self._recorder.read_earlier_imports(graph, dataset_id)
        quads = ImportedQuads(self._files.read_blocks, graph)
        overlap = None
        try:
            self._recorder.recognize_earlier_imports(lookup, dataset_id)
            overlap = _compare_and_warn(quads, lookup, earlier)
            groups = _find_earlier_imports(
                self._recorder, self._destination, quads, overlap, lookup, dataset_id=dataset_id
            )
            has_sensor = _has_guessed_sensor(lookup, self._consent)
        except ConnectionLost:
            raise
        except (ClientError, SyntaxError) as error:
            print_warning(
                f"the observations cannot be compared with the dataset, so other values of them will stay, and the "
                f"import cannot be undone: {error}"
            )
        else:
            replaced_imports = choose_replaced_imports(groups, self._consent)
            if overlap.corrections or has_sensor:
                paths, trusts_paths = self._files.source_paths, not self._consent.guessed_sensor
                own_imports = list(self._recorder.list_own_imports(paths, None, dataset_id, trusts_paths=trusts_paths))
                overwrites = find_overwritten_results(overlap.corrections, own_imports).doubts
                self._consent.require_for_stored_readings(overwrites, shares_sensor=has_sensor and not own_imports)
            if replaced_imports:
                undo_replaced_imports(replaced_imports, self._destination)
                overlap = compare_with_dataset(quads, lookup, self._recorder.read_earlier_imports(graph, dataset_id))
            self._overlap = overlap
            self._has_compared = True
        self._recorder.start_load(self._files, graph, lookup, dataset_id, overlap)

    def _has_first_readings(self, line_count: int) -> bool:
        """Return whether the readings in the first lines are intact. Other imports and undos can change them."""
        if not self._has_compared:
            return True
        present = set(map(hash, self._overlap.read_present_lines()))
        quads = ImportedQuads(lambda: islice(self._files.read_lines(), line_count), self._destination.graph)
        return all(present.issuperset(map(hash, lines)) for lines in read_readings(quads))

    def _estimate_memory_bytes(self) -> int:
        return (self._files.total_lines - self._overlap.present_line_count) * _MEMORY_BYTES_PER_QUAD

    def _check_memory(self, free_bytes: int | None) -> None:
        needed_bytes = self._estimate_memory_bytes()
        if free_bytes is not None and needed_bytes > free_bytes:
            print_warning(
                f"this import needs about {needed_bytes / 1e9:,.1f} GB of the broker's memory, but only "
                f"{free_bytes / 1e9:,.1f} GB are free. Press Ctrl+C, and import the readings with --history, or use "
                'store.engine = "disk"'
            )

    def _print_summary(self, text: str) -> None:
        _print_status(text)
        if count := len(self._overlap.corrections):
            _print_status(f"replaced the result of {format_count(count, 'observation')}")
            if self._recorder is not None and self._recorder.undo_command:
                _print_status(f"to undo this import: {self._recorder.undo_command}")


def _has_guessed_sensor(lookup: QuadLookup, consent: Consent) -> bool:
    return bool(consent.guessed_sensor) and lookup.has_readings_of(consent.guessed_sensor)


def _find_earlier_imports(
    recorder: ImportRecorder,
    destination: LoadDestination,
    quads: ImportedQuads,
    overlap: Overlap,
    lookup: QuadLookup,
    *,
    dataset_id: str,
) -> list[EarlierImports]:
    leaves_readings = partial(has_unreplaced_readings, quads=quads, overlap=overlap, lookup=lookup)
    return find_earlier_imports(recorder, destination, recorder.list_other_mappings(None, dataset_id), leaves_readings)


def _compare_and_warn(quads: ImportedQuads, lookup: QuadLookup, earlier: Iterable[ImportedQuads]) -> Overlap:
    overlap = compare_with_dataset(quads, lookup, earlier)
    for text in describe_undecided(overlap, lookup):
        print_warning(text)
    if warning := describe_other_series(quads, overlap.corrections, lookup):
        print_warning(warning)
    return overlap


def print_expected_corrections(
    preview: ImportPreview,
    mapping: MappingPlan,
    destination: LoadDestination,
    read_origin: Callable[[], ImportOrigin],
    consent: Consent,
) -> None:
    """Print how many stored results an import of the previewed quads would replace, or why that is unknown.

    `read_origin` hashes the files, and so is called only if there are such results, or all rows are previewed.
    """
    if destination.data is not None:
        from triplewire.broker.backup.directory import is_data_directory

        if not is_data_directory(destination.data):
            return  # Opening the folder would make it one.
    lines = sorted(f"{format_quad(quad)}\n".encode() for quad in preview.quads)
    quads = ImportedQuads(lambda: [b"".join(lines)], destination.graph)
    try:
        with _open_lookup(destination) as (lookup, dataset_id):
            recorder = destination.create_recorder(ImportOrigin(mapping_hash=hash_mapping_without_paths(mapping)))
            earlier = recorder.read_earlier_imports(destination.graph, dataset_id)
            overlap = _compare_and_warn(quads, lookup, earlier)
            corrections = overlap.corrections
            if preview.is_complete and consent.earlier != "keep":
                recorder = destination.create_recorder(read_origin())
                groups = _find_earlier_imports(recorder, destination, quads, overlap, lookup, dataset_id=dataset_id)
                print_doubts([group.doubt for group in groups])
            has_sensor = _has_guessed_sensor(lookup, consent)
    except (ClientError, BrokerError) as error:
        _print_status(f"note: the results that the import would replace are not counted: {error}")
        return
    if corrections:
        scope = "" if preview.is_complete else ", among the first readings alone"
        _print_status(f"the import would replace the result of {format_count(len(corrections), 'observation')}{scope}")
    if corrections or has_sensor:
        recorder = destination.create_recorder(read_origin())
        own_imports = list(recorder.list_own_imports((), None, dataset_id, trusts_paths=not consent.guessed_sensor))
        overwrites = find_overwritten_results(corrections, own_imports).doubts
        consent.print_effect_on_stored_readings(overwrites, shares_sensor=has_sensor and not own_imports)


@contextmanager
def _open_lookup(destination: LoadDestination) -> Iterator[tuple[QuadLookup, str]]:
    """Yield a reader of the dataset of a running or a stopped broker, and the dataset's ID."""
    if destination.data is None:
        with destination.create_client(retries=0) as client:
            lookup = BrokerLookup(client, 0)
            yield lookup, lookup.facts.id
        return
    from triplewire.broker.dataset.offline import OfflineRdfLoader

    with OfflineRdfLoader(destination.data) as loader:
        yield StoreLookup(loader.store), ensure_dataset_id(destination.data)


def _format_rate(lines: int, seconds: float) -> str:
    return f"{seconds:.1f} s ({lines / max(seconds, 1e-9):,.0f}/s)"


def _print_status(text: str) -> None:
    print(text, file=sys.stderr)
