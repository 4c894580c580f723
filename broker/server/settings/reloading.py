"""Reloading the settings of a running broker, for SIGHUP and for `triplewire reload`.

A thread reads and checks the files, as the start does. A setting that only a restart can apply keeps its value, and is
reported until then. The rest goes to the `SettingsApplier`, which applies either all of it or nothing.

Each reload runs in a task of its own, so that a client that disconnects does not cancel it. Reloads wait for each
other, but applying rules or shapes has no time limit. So a newer reload with other ones cancels the one in progress.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Mapping
from typing import Any

from triplewire.broker.config import Config
from triplewire.broker.config.checks import check_config
from triplewire.broker.config.graph_settings import list_names_read_at_start
from triplewire.broker.config.locations import locate_invalid_setting
from triplewire.broker.config.problems import list_problems
from triplewire.broker.config.short_form import check_bases_are_kept
from triplewire.broker.errors import BrokerError, ConfigError, ShuttingDown
from triplewire.broker.model import Query
from triplewire.broker.model.lifecycle import Reason, Status
from triplewire.broker.server.access.credentials import ReloadableCredentials
from triplewire.broker.server.parts.section_digests import SectionChanges, digest_file
from triplewire.broker.values.graph_names import expand_graph_name
from triplewire.gates.subscribers.internal_subscription import load_configured_query

from .applying import SettingsApplier
from .checking import CheckedSettings, check_settings
from .reloadable import list_differences, take_reloadable_sections
from .report import ReloadReport
from .source import SettingsSource, looks_cut_off

log = logging.getLogger("triplewire.broker.settings")

_SUPERSEDE_INTERVAL_S = 0.1


class SettingsReloader:
    """The executor of a broker's reloads, one at a time.

    Create the reloader right after the broker has read its settings. It remembers the file's contents at that moment,
    to recognize later that an editor has saved only a part of the file.
    """

    def __init__(self, applier: SettingsApplier, source: SettingsSource, credentials: ReloadableCredentials) -> None:
        self._applier = applier
        self._source = source
        self._credentials = credentials
        self._file_contents = source.read_bytes()  # of the settings that are in force
        self._stream_queries = _load_stream_queries(applier.settings.config)
        self._start_config = applier.settings.config
        self._credential_digests = _digest_credentials(self._start_config)  # as of the last applied reload
        self._cluster_key_digest = digest_file(self._start_config.security.cluster_key)
        self._lock = asyncio.Lock()
        self._tasks: set[asyncio.Task[ReloadReport]] = set()
        self._background_tasks: list[asyncio.Task[ReloadReport]] = []  # those from `reload_soon`
        self._current_report: ReloadReport | None = None  # of the reload in progress
        self._superseding_task: asyncio.Task[None] | None = None
        self._last_report: ReloadReport | None = None
        self._is_running = False

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Accept reloads while the block runs. At its end, let a reload in progress give up or commit."""
        self._is_running = True
        try:
            yield
        finally:
            self._is_running = False
            self._applier.stop_applying()
            await asyncio.gather(*self._tasks, *filter(None, [self._superseding_task]), return_exceptions=True)

    def reload_soon(self) -> None:
        """Start a reload in the background, as for SIGHUP, unless such a reload has yet to read the files.

        The reload is refused if it would delete data. Its result goes only to the log and the health report.
        """
        self._start_superseding()
        self._background_tasks = [task for task in self._background_tasks if not task.done()]
        if len(self._background_tasks) < 2:  # of two, one is still waiting for the lock
            self._background_tasks.append(self._start_task(is_dry_run=False, is_confirmed=False))

    async def reload(self, *, is_dry_run: bool = False, is_confirmed: bool = False) -> dict[str, Any]:
        """Reload the settings, and return the `ReloadReport` as JSON. A refusal is in the report, and is not raised.

        Args:
            is_dry_run: Only check the files, and report what would change.
            is_confirmed: Also apply the changes that delete data.

        Raises:
            ShuttingDown: The broker is starting or stopping.
        """
        if not self._is_running:
            raise ShuttingDown("the broker is starting or stopping")
        if not is_dry_run:
            self._start_superseding()
        report = await asyncio.shield(self._start_task(is_dry_run=is_dry_run, is_confirmed=is_confirmed))
        return report.to_json()

    def status(self) -> Status:
        """Return the result of the last reload, and why the settings in force are not those of the files."""
        report = self._last_report
        return (
            Status()
            if report is None
            else Status({"last_reload": report.to_json()}, {"settings": report.describe_problem()})
        )

    def _start_superseding(self) -> None:
        if self._current_report is not None:
            if self._superseding_task is not None:
                self._superseding_task.cancel()
            self._superseding_task = asyncio.create_task(self._supersede(self._current_report))

    async def _supersede(self, report: ReloadReport) -> None:
        """Cancel the reload with this report, if the files now have other rules or shapes."""
        try:
            settings, _ = await asyncio.to_thread(self._load_settings, ReloadReport())
        except (BrokerError, ConfigError, OSError):  # the newer reload reports that when its turn comes
            return
        while self._current_report is report:  # it may still be reading the earlier files
            self._applier.supersede(settings)
            await asyncio.sleep(_SUPERSEDE_INTERVAL_S)

    def _start_task(self, *, is_dry_run: bool, is_confirmed: bool) -> asyncio.Task[ReloadReport]:
        task = asyncio.create_task(self._reload_and_report(is_dry_run=is_dry_run, is_confirmed=is_confirmed))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _reload_and_report(self, *, is_dry_run: bool, is_confirmed: bool) -> ReloadReport:
        async with self._lock:
            report = self._current_report = ReloadReport(is_dry_run=is_dry_run)
            try:
                await self._reload(report, is_confirmed=is_confirmed)
            except ConfigError as error:
                report.errors = [str(problem) for problem in list_problems(error)]
            except (BrokerError, OSError) as error:
                report.errors = [str(error)]
            except Exception as error:  # the health report must not keep showing an earlier success
                log.exception("the reload failed")
                report.errors = [f"internal error: {error!r:.200}"]
            finally:
                self._current_report = None
            if not is_dry_run:
                self._last_report = report
                if not report.errors:
                    log.info("reloaded the settings: %s", report.describe_changes())
                if problem := report.describe_problem():
                    log.log(logging.ERROR if report.errors else logging.WARNING, "%s", problem)
            return report

    async def _reload(self, report: ReloadReport, *, is_confirmed: bool) -> None:
        self._check_is_running()
        credential_digests = _digest_credentials(self._start_config)
        if not report.is_dry_run:  # a mistake in the settings must not hold up a new certificate
            self._credentials.reload()
        settings, contents = await asyncio.to_thread(self._load_settings, report)
        changes = SectionChanges.between(self._applier.settings.digests, settings.digests)
        is_cut_off = looks_cut_off(contents, self._file_contents, has_changed_section=bool(changes.changed))
        if is_cut_off and (changes.changed or changes.removed):
            report.deletions.append(f"{self._source.path} is empty or cut off, as while an editor saves it")
        with locate_invalid_setting(self._source.path, self._source.overrides):
            await self._applier.apply(Reason.RELOAD, settings, report, is_confirmed=is_confirmed)
        report.changed += SectionChanges.between(self._credential_digests, credential_digests).changed
        if not report.is_dry_run:
            self._file_contents = contents
            self._credential_digests = credential_digests
            # The permissions may need a new prefix, or have waited for a section that copies private data.
            if changes.affect("sparql", "alarms", "triggers", "summaries", "inference"):
                self._credentials.reload()

    def _check_is_running(self) -> None:
        if not self._is_running:
            raise ShuttingDown("the broker is stopping")

    def _load_settings(self, report: ReloadReport) -> tuple[CheckedSettings, bytes]:
        """Return the settings that would be in force and the file's contents, and fill in `report.needs_restart`."""
        with locate_invalid_setting(self._source.path, self._source.overrides):
            loaded, contents = self._source.load_again()
            config = take_reloadable_sections(self._applier.settings.config, loaded)
            report.needs_restart = list_differences(config, loaded)
            if report.needs_restart:
                check_settings(loaded)  # the next start must succeed too
                check_config(config)
                check_bases_are_kept(config, loaded)
            settings = check_settings(config)
        queries = _load_stream_queries(config)
        report.needs_restart += [name for name, query in queries.items() if query != self._stream_queries[name]]
        report.needs_restart += _list_settings_with_new_prefix(self._start_config, config.sparql.prefixes)
        if digest_file(config.security.cluster_key) != self._cluster_key_digest:
            report.needs_restart.append("security.cluster_key")
        return settings, contents


def _digest_credentials(config: Config) -> dict[str, str]:
    """Return a digest of the certificate and of the permissions, by the setting that names each file."""
    permissions = config.security.permissions if config.security.enabled else ""
    return {"tls.certificate": digest_file(config.tls.certificate), "security.permissions": digest_file(permissions)}


def _list_settings_with_new_prefix(start_config: Config, prefixes: Mapping[str, str]) -> list[str]:
    """Return the settings that only a start reads, and in which `prefixes` change the meaning of a graph's name."""
    return sorted(
        {
            setting
            for setting, name in list_names_read_at_start(start_config)
            if expand_graph_name(name, prefixes) != expand_graph_name(name, start_config.sparql.prefixes)
        }
    )


def _load_stream_queries(config: Config) -> dict[str, Query]:
    """Return the queries that streams take from JSAP files, by the setting that names the file."""
    return {
        f"streams.{name}.jsap": load_configured_query(f"streams.{name}", stream)
        for name, stream in config.streams.items()
        if stream.kind == "subscription" and stream.jsap
    }
