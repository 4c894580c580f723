"""The destination of `triplewire import --replace`: a graph of a running broker, which gets a new version."""

from __future__ import annotations

import sys
import time
from dataclasses import dataclass
from typing import Final

import click

from triplewire.broker.errors import ClientError
from triplewire.clients.commands.common import format_count
from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.loading.import_log import ImportOrigin
from triplewire.clients.historic.loading.loading import open_part_files
from triplewire.clients.historic.loading.replacement import build_document, count_triples, replace_graph
from triplewire.clients.historic.part_files import NQuadsPartFiles, PartFilesError
from triplewire.clients.historic.parts.report import RejectedRowLimit

from .options import LoadDestination, LoadPacingOptions, SparkOptions, is_option_given
from .preview import print_notes
from .progress import show_spinner
from .turns import lock_target

_MIN_REMAINING_FRACTION: Final = 0.5

replace_option = click.option(
    "--replace",
    "replaces_graph",
    is_flag=True,
    help="Replace all triples of --graph, in one atomic write. This cannot be undone.",
)


@dataclass(frozen=True, slots=True)
class GraphReplacement:
    """The graph that an import replaces. `force` allows a version that is much smaller than the stored one."""

    broker: LoadDestination
    graph: str
    rejected_row_limit: RejectedRowLimit
    force: bool

    @classmethod
    def prepare(cls, broker: LoadDestination, rejected_row_limit: RejectedRowLimit, *, force: bool) -> GraphReplacement:
        """Check the command's options. Raise `click.UsageError` if they do not name a graph of a running broker."""
        if broker.graph is None or is_option_given("history"):
            raise click.UsageError("--replace needs --graph, a named graph that has nothing but this import")
        is_parts_only = is_option_given("out") and not (is_option_given("url") or is_option_given("data"))
        if is_parts_only:
            raise click.UsageError("--out loads nothing, so give --replace to `triplewire import parts`")
        if broker.data is not None:
            raise click.UsageError(f"--replace needs a running broker, and none runs on --data {broker.data}")
        return cls(broker, broker.graph, rejected_row_limit, force)

    @property
    def display_name(self) -> str:
        """The broker's URL."""
        return self.broker.display_name

    def print_expected_effect(self) -> None:
        """Print how many stored triples the import would replace, or why that is unknown."""
        try:
            with self.broker.create_client(retries=0) as client:
                text = f"the import would replace the {format_count(count_triples(client, self.graph), 'triple')}"
            print(f"{text} of <{self.graph}>", file=sys.stderr)
        except (ClientError, HistoryError) as error:
            print(f"note: the triples that the import would replace are not counted: {error}", file=sys.stderr)

    def load_part_files(self, directory: str, pace: LoadPacingOptions, spark: SparkOptions) -> None:
        """Replace the graph with the parts in `directory`, and print a summary to standard error.

        Raises:
            click.ClickException, HistoryError: A check has failed. Nothing was changed.
            ClientError: The broker did not confirm the replacement.
        """
        files = open_part_files(directory, spark.start_session)
        if files.has_points:
            raise PartFilesError(f"{directory} has the points of a history: repeat the import with --history")
        self._check_rejected_rows(files)
        started_at = time.monotonic()
        with lock_target(None), self.broker.create_client() as client:
            stored_count = count_triples(client, self.graph)
            self._check_size(stored_count, files.total_lines)
            with show_spinner("replacing"):
                replace_graph(client, self.graph, build_document(files, self.graph), pace.retry_timeout_s)
            recorder = self.broker.create_recorder(ImportOrigin())
            recorder.forget_imports(self.graph, client.dataset_facts().id)
        count = format_count(files.total_lines, "triple")
        print(f"<{self.graph}> was replaced with {count} in {time.monotonic() - started_at:.1f} s", file=sys.stderr)

    def _check_rejected_rows(self, files: NQuadsPartFiles) -> None:
        """Refuse parts that lack too many rows, whose triples would be deleted although the files still have them."""
        limit, count = self.rejected_row_limit, files.rejected_row_count
        if count is None:
            if limit.max_fraction != 1:
                raise click.ClickException(
                    f"nothing was loaded: the parts in {files.directory} do not say whether rows were rejected. Map "
                    "the files again, or add --max-rejected 100%"
                )
        elif not limit.allows(count, files.row_count):
            raise click.ClickException(
                f"nothing was loaded: the parts lack {format_count(count, 'rejected row')}. Correct the files, or "
                "raise --max-rejected to delete what the graph has of those rows"
            )

    def _check_size(self, stored_count: int, new_count: int) -> None:
        """Refuse what looks like a file that is cut off, or like another graph's."""
        if new_count >= _MIN_REMAINING_FRACTION * stored_count:
            return
        problem = f"<{self.graph}> has {stored_count:,} triples, and the new version only {new_count:,}"
        if not self.force:
            raise click.ClickException(
                f"nothing was loaded: {problem}. If the files are complete and the graph is the right one, add --force"
            )
        print_notes([problem])
