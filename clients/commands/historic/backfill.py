"""The destination of `triplewire import --history`: a history of a running broker."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import islice
from pathlib import Path

import click

from triplewire.broker.errors import BrokerRefused
from triplewire.clients.commands.common import format_count
from triplewire.clients.historic.loading.backfill import PointUploader, Span, find_history, read_chunk
from triplewire.clients.historic.loading.history_keys import (
    find_differently_padded_keys,
    find_disjoint_keys,
    has_known_sensor,
    read_keys,
)
from triplewire.clients.historic.loading.history_units import (
    describe_mixed_units,
    describe_unchecked_units,
    find_mapped_units,
)
from triplewire.clients.historic.loading.import_log import ImportOrigin, ImportRecord
from triplewire.clients.historic.loading.import_points import compare_points, has_unreplaced_points, parse_point
from triplewire.clients.historic.loading.loading import open_part_files
from triplewire.clients.historic.loading.overwriting import Overwrites, find_overwritten_points
from triplewire.clients.historic.loading.resume import START_POSITION, LoadProgressFile, locate_progress_file
from triplewire.clients.historic.part_files import NQuadsPartFiles
from triplewire.clients.historic.plain.preview import ImportPreview
from triplewire.clients.historic.plan import MappingPlan
from triplewire.clients.historic.point_mapping import TIME_PREDICATE, VALUE_PREDICATE, PointMapping, plan_points
from triplewire.clients.protocol.history_edits import HistoryEdit
from triplewire.clients.sparql import SparqlClient

from .doubts import Consent, print_doubts
from .earlier_imports import choose_replaced_imports, find_earlier_backfills, undo_replaced_imports
from .options import LoadDestination, LoadPacingOptions, SparkOptions, is_option_given
from .preview import print_notes
from .progress import progress_bar
from .terminal import print_warning
from .turns import lock_target

_OPTIONS_FOR_QUADS = ("engine", "graph", "chunk_ms", "chunk_min", "chunk_max")
_MAX_PRINTED_EDITS = 10


@dataclass(frozen=True, slots=True)
class HistoryDestination:
    """The history `name` of a running broker, and the mapping that fills it."""

    name: str
    broker: LoadDestination
    points: PointMapping
    doubts: tuple[str, ...] = ()

    @classmethod
    def prepare(
        cls, name: str, broker: LoadDestination, mapping_file: Path, mapping: MappingPlan
    ) -> HistoryDestination:
        """Ask the broker for the history's key, and check the command's options and the mapping against it.

        The result has a doubt for each quantity that the history would get in two units.

        Raises:
            click.UsageError: An option or the mapping's language does not apply to a history.
            ClientError: The history does not exist, or the mapping does not fit it.
        """
        if broker.data is not None:
            raise click.UsageError(f"--history needs a running broker, and none runs on --data {broker.data}")
        for option in _OPTIONS_FOR_QUADS:
            if is_option_given(option):
                raise click.UsageError(f"--history cannot be combined with --{option.replace('_', '-')}")
        if mapping_file.suffix.lower() != ".toml":
            raise click.UsageError("--history needs a short mapping (.toml), which names the sensor, time and value")
        with broker.create_client() as client:
            history = find_history(client, name)
        points = plan_points(mapping, history)
        mapped_units = find_mapped_units(points.plan)
        print_notes(list(describe_unchecked_units(mapped_units, history.units)))
        return cls(name, broker, points, tuple(describe_mixed_units(mapped_units, history.units)))

    @property
    def display_name(self) -> str:
        """The URL of the history."""
        return f"{self.broker.url.rstrip('/')}/history/{self.name}"

    def load_part_files(
        self, directory: str, pace: LoadPacingOptions, spark: SparkOptions, origin: ImportOrigin, consent: Consent
    ) -> None:
        """Send the points in `directory`, with a progress bar and a final summary on standard error.

        It takes `consent` to overwrite the points of other files, to join their series by a guess, and to replace or
        keep what the same files have stored with another mapping.

        Raises:
            click.ClickException: The user has not consented to that. Nothing was loaded.
            ClientError, OSError: The backfill failed. The message says what to do.
        """
        files = open_part_files(directory, spark.start_session)
        with (
            lock_target(self.name),
            self.broker.create_client() as client,
            self.broker.create_recorder(origin) as recorder,
        ):
            progress_file = locate_progress_file(files.directory, files.manifest_hash, self.display_name, os.environ)
            self._warn_of_other_keys(client, files.read_lines, "run `triplewire import undo`, and correct the mapping")
            editor = client.edit_history(self.name)
            dataset_id = client.dataset_facts().id
            paths, trusts_paths = files.source_paths, not consent.guessed_sensor
            list_own_imports = partial(
                recorder.list_own_imports, paths, self.name, dataset_id, trusts_paths=trusts_paths
            )
            groups = find_earlier_backfills(
                recorder,
                self.broker,
                client,
                self.name,
                lambda earlier: has_unreplaced_points(earlier, files.read_lines()),
            )
            replaced_imports = choose_replaced_imports(groups, consent)
            consent.require_for_stored_readings(
                self._find_overwritten(client, files.read_lines(), list_own_imports()).doubts,
                shares_sensor=self._has_guessed_sensor(client, consent) and not any(list_own_imports()),
            )
            undo_replaced_imports(replaced_imports, self.broker)
            recorder.start_backfill(files, self.name, dataset_id)
            find_span = partial(self._find_next_span, client, files, progress_file)
            if pace.restart_from_beginning or not recorder.check_resumption(editor, find_span):
                progress_file.save(START_POSITION)
            uploader = PointUploader(
                editor,
                self.points.key_columns,
                pace.retry_timeout_s,
                on_request=recorder.add_request,
                on_edits=recorder.add_edits,
            )
            started_at = time.monotonic()
            try:
                with progress_bar("storing", files.total_lines, "points") as on_progress:
                    uploader.upload_parts(files, progress_file, on_progress)
            finally:  # A user who interrupts a wrong import needs to know what it has replaced.
                summary = self._summarize(uploader, time.monotonic() - started_at, recorder.undo_command)
                print(*summary, sep="\n", file=sys.stderr)

    def _has_guessed_sensor(self, client: SparqlClient, consent: Consent) -> bool:
        if not consent.guessed_sensor:
            return False
        term = f"<{consent.guessed_sensor}>".encode()
        try:
            return any(term in key.split(b"\t") for key in read_keys(client, self.name))
        except BrokerRefused:
            return False  # `_find_overwritten` reports that the history cannot be read.

    def _find_overwritten(
        self, client: SparqlClient, lines: Iterable[bytes], own_imports: Iterable[ImportRecord]
    ) -> Overwrites:
        try:
            return find_overwritten_points(lines, client, find_history(client, self.name), own_imports)
        except BrokerRefused as error:
            return Overwrites(0, [f"the import may overwrite stored readings, which cannot be read: {error}"])

    def _find_next_span(
        self, client: SparqlClient, files: NQuadsPartFiles, progress_file: LoadProgressFile, edit: HistoryEdit
    ) -> Span | None:
        """Return the span of the chunk after the saved progress, if `edit` is the backfill that has stored it."""
        position = progress_file.read()
        chunk: list[bytes] = []
        for number, part in enumerate(files.manifest_entries[position.part :]):
            with files.open(part) as lines:
                if chunk := read_chunk(islice(lines, 0 if number else position.lines, None)):
                    break
        if not chunk or (edit.kind, edit.points) != ("backfill", len(chunk)):
            return None
        stored_points = compare_points(chunk, client, find_history(client, self.name))
        if sum(stored.is_equal for stored in stored_points) < len(chunk):
            return None
        return Span(min(chunk).decode(), max(chunk).decode(), [edit.edit])

    def check_preview(self, preview: ImportPreview, read_origin: Callable[[], ImportOrigin], consent: Consent) -> None:
        """Warn if a dry run continues none of the history's series, and print how many points it would replace."""
        objects = {(quad[0], quad[1]): quad[2] for quad in preview.quads}
        predicates = (*self.points.key_predicates, TIME_PREDICATE)
        line_by_point = {}
        for subject, predicate, value, *_ in preview.quads:
            if predicate == f"<{VALUE_PREDICATE}>":
                cells = [objects.get((subject, f"<{iri}>"), "") for iri in predicates]
                if all(cells):
                    line_by_point[tuple(cells)] = "\t".join([*cells, value]).encode()
        lines = sorted(line_by_point.values())

        def list_own_imports() -> Iterator[ImportRecord]:  # a generator, so that the files are hashed only if needed
            recorder = self.broker.create_recorder(read_origin())
            trusts_paths = not consent.guessed_sensor
            yield from recorder.list_own_imports((), self.name, client.dataset_facts().id, trusts_paths=trusts_paths)

        def leaves_points(earlier: ImportRecord) -> bool:  # These lines spell their times otherwise than parts do.
            places = {parse_point(line)[:2] for line in lines}
            return any(parse_point(line)[:2] not in places for line in earlier.open_parts().read_lines())

        with self.broker.create_client() as client:
            self._warn_of_other_keys(client, lambda: iter(lines), "correct the mapping")
            count, doubts = self._find_overwritten(client, (line + b"\n" for line in lines), list_own_imports())
            shares_sensor = self._has_guessed_sensor(client, consent) and not any(list_own_imports())
            if preview.is_complete and consent.earlier != "keep":
                recorder = self.broker.create_recorder(read_origin())
                groups = find_earlier_backfills(recorder, self.broker, client, self.name, leaves_points)
                print_doubts([group.doubt for group in groups])
        if count:
            scope = "" if preview.is_complete else ", among the first readings alone"
            print(f"the import would replace the value of {format_count(count, 'point')}{scope}", file=sys.stderr)
        consent.print_effect_on_stored_readings(doubts, shares_sensor=shares_sensor)

    def _warn_of_other_keys(self, client: SparqlClient, read_lines: Callable[[], Iterator[bytes]], remedy: str) -> None:
        with suppress(BrokerRefused):  # A limit on reads must not stop an import.
            if examples := find_differently_padded_keys(client, self.name, read_lines()):
                print_warning(
                    f"the import's key {examples.backfill_key:.300} starts a new series, because the history's key "
                    f"{examples.history_key:.300} has other spaces around an ID. To keep the history's spaces, put "
                    "the ID in quotes in a CSV file. To remove them, write trim_ids = true in both the input and the "
                    "mapping"
                )
            elif examples := find_disjoint_keys(client, self.name, read_lines()):
                if has_known_sensor(client, find_history(client, self.name), read_lines()):
                    return
                print_warning(
                    f"this import shares no key with the history {self.name}, so it starts new series. "
                    f"The import has keys such as {examples.backfill_key:.300}, "
                    f"and the history has keys such as {examples.history_key:.300}. "
                    f"If they should be the same, {remedy}"
                )

    def _summarize(self, uploader: PointUploader, duration_s: float, undo_command: str | None) -> list[str]:
        result = uploader.result
        lines = [f"{format_count(result.stored, 'point')} stored in {self.name} in {duration_s:.1f} s"]
        if uploader.previous_line_count:
            lines[0] += f"; {uploader.previous_line_count:,} were sent before (--restart sends them again)"
        if result.unchanged:
            lines.append(f"{result.unchanged:,} of them were already in the history")
        if result.replaced:
            options = " ".join(f"--undo {edit}" for edit in reversed(result.edits))
            if len(result.edits) > _MAX_PRINTED_EDITS:
                options = "--edits"
            command = undo_command or f"triplewire points {self.name} {options}"
            lines.append(f"{result.replaced:,} of them replaced other values; to undo this new import: {command}")
        return lines + [f"warning: {omission}" for omission in result.describe_omissions()]
