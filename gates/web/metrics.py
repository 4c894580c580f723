"""The broker's figures for Prometheus: read when they are asked for, so that they cost nothing otherwise.

Names follow Prometheus' own rules: base units, `_total` for what only grows.  A label has few values, which are known
beforehand.  What no state tells is counted where it happens (`broker.telemetry.metrics`).
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Iterator
from typing import Any

from prometheus_client.core import GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from triplewire.broker.telemetry.health import PARTS

from .exposition import Exposition, build_info, figure

# Of a node of an overlay; the counts are those of `gates/relay/chains/counts.py`.
RELAY_FIGURES: tuple[tuple[str, str, str], ...] = (
    ("relay.members", "relay_streams", "Streams that this node is in, as somebody follows or publishes"),
    ("relay.links", "relay_links", "Links to other nodes"),
    ("relay.links_opened", "relay_links_opened_total", "Links made"),
    ("relay.links_lost", "relay_links_lost_total", "Links ended by the network, or by silence"),
    ("relay.links_refused", "relay_links_refused_total", "Links refused for want of a good ticket"),
    ("relay.dials_failed", "relay_dials_failed_total", "Nodes that could not be reached"),
    ("relay.data_in", "relay_data_received_total", "Parcels that came over links"),
    ("relay.data_in_bytes", "relay_data_received_bytes_total", "Their size"),
    ("relay.data_out", "relay_data_sent_total", "Parcels sent over links"),
    ("relay.data_out_bytes", "relay_data_sent_bytes_total", "Their size"),
    ("relay.control_in", "relay_control_received_total", "Other messages that came over links"),
    ("relay.control_in_bytes", "relay_control_received_bytes_total", "Their size"),
    ("relay.control_out", "relay_control_sent_total", "Other messages sent over links"),
    ("relay.control_out_bytes", "relay_control_sent_bytes_total", "Their size"),
    ("relay.parcels", "relay_parcels_total", "Parcels of other nodes that were new here"),
    ("relay.items", "relay_items_total", "Items in them"),
    ("relay.duplicates", "relay_duplicate_parcels_total", "Parcels that were here already"),
    ("relay.duplicate_items", "relay_duplicates_total", "Items in them"),
    ("relay.published", "relay_published_parcels_total", "Parcels of what was published here"),
    ("relay.published_items", "relay_published_total", "Items in them"),
    ("relay.resent", "relay_resent_total", "Parcels given again to nodes that missed them"),
    ("relay.resent_refused", "relay_resends_refused_total", "Times that too much was asked for again"),
    ("relay.dropped", "relay_dropped_total", "Parcels let go, as a link was too slow"),
    ("relay.forged", "relay_forged_total", "Parcels not signed by whom they name"),
    ("relay.uncertified", "relay_uncertified_total", "Parcels of publishers without a certificate"),
    ("relay.certificates_refused", "relay_certificates_refused_total", "Certificates that are not good"),
    ("relay.misfit", "relay_misfit_total", "Messages that are none, or of streams not shared"),
    ("relay.wants", "relay_wants_total", "Times that missing items were asked for"),
    ("relay.absent", "relay_absent_total", "Times that the node asked had them not"),
    ("relay.origins", "relay_origins_total", "Times that the node where they came from was asked"),
    ("relay.gaps", "relay_gaps_total", "Gaps told to consumers, as nobody had the items"),
    ("relay.markers", "relay_given_up_total", "Gaps that were asked for in vain"),
    ("relay.lost", "relay_lost_total", "Items in them"),
    ("relay.early", "relay_given_up_early_total", "Of these gaps, those behind which too much waited"),
    ("relay.late", "relay_late_total", "Items that came when it was told that they are missing"),
    ("relay.forgotten", "relay_forgotten_total", "Times that items were spoken of, and not to be had"),
    ("relay.withheld", "relay_withheld_total", "Parcels for which this process was too slow"),
    ("relay.instructions", "relay_instructions_total", "Instructions of trackers that were followed"),
    ("relay.instructions_ignored", "relay_instructions_ignored_total", "Of those that were stale"),
)
# What the broker's state tells, by its place there: name, and what it means.
_FIGURES: tuple[tuple[str, str, str], ...] = (
    ("uptime_s", "uptime_seconds", "Since the broker started"),
    ("subscriptions", "subscriptions", "Subscriptions that are held"),
    ("away", "subscriptions_away", "Subscriptions of lost connections, whose clients may come back"),
    ("units", "units", "Different queries among the subscriptions"),
    ("sockets", "subscribers", "Connections that can hold subscriptions"),
    ("waiting", "requests_waiting", "Updates, subscribes and unsubscribes admitted and not yet answered"),
    ("queue_size", "requests_waiting_limit", "From so many on, requests are refused"),
    ("reading", "queries_active", "Queries that run or wait for their turn"),
    ("busy_s", "core_busy_seconds", "How long the core has been at its present request"),
    ("updates", "updates_total", "Updates carried out"),
    ("queries", "queries_total", "Queries taken"),
    ("subscribes", "subscribes_total", "Subscriptions made"),
    ("notifications", "notifications_total", "Messages for subscribers"),
    ("refused", "refused_total", "Requests refused because too many waited"),
    ("failed", "failed_total", "Updates, subscribes and unsubscribes that failed"),
    ("dataset.quads", "dataset_quads", "Quads in the dataset"),
    ("dataset.dead", "dataset_dead_quads", "Deleted quads that the store still holds"),
    ("dataset.renewals", "dataset_renewals_total", "Renewals of the store"),
    ("dataset.renewal_s", "dataset_renewal_seconds", "How long the last renewal took"),
    ("dataset.swap_s", "dataset_swap_seconds", "How long the last renewal held up the core"),
    ("dataset.failures", "dataset_upkeep_failures_total", "Flushes, snapshots and renewals that failed"),
    ("streams.count", "streams", "Streams that there are"),
    ("streams.consumers", "stream_consumers", "Connections that follow a stream"),
    ("streams.lanes", "stream_lanes", "Ways of reading a stream that consumers share"),
    ("streams.selections", "stream_selections", "Different filters that consumers ask for"),
    ("streams.workers", "stream_workers", "Processes that share the stream port"),
    ("streams.replaced", "stream_workers_replaced_total", "Of those that ended and were replaced"),
    ("streams.taken", "stream_items_total", "Items that streams have taken"),
    ("streams.duplicates", "stream_duplicates_total", "Items that were there already"),
    ("streams.conflicts", "stream_conflicts_total", "Of these, items that differ from what has their id"),
    ("streams.loops", "stream_loops_total", "Items that came back to where they have been"),
    ("streams.batches", "stream_batches_total", "Batches of items that have left"),
    ("streams.kept", "stream_items_kept", "Items that are kept for those that come back"),
    ("streams.shed", "stream_shed_total", "Connections refused because there were too many"),
    ("streams.skipped", "stream_skips_total", "Times a consumer had too much unread"),
    ("streams.stored", "stream_items_stored_total", "Items whose RDF is in the store"),
    ("streams.store_failed", "stream_items_not_stored_total", "Items whose RDF could not be stored"),
    ("streams.store_missed", "stream_items_never_stored_total", "Items let go of before they were stored"),
    ("streams.not_kept", "stream_histories_failing", "Kept streams that can't write, and take nothing"),
    ("streams.store_behind", "stream_items_to_store", "Items that wait to be stored"),
    ("journal.last_sequence", "journal_sequence", "The journal's last record"),
    ("journal.first_sequence", "journal_first_sequence", "The journal's first record that is kept"),
    ("journal.segments", "journal_segments", "Files of the journal"),
    ("journal.size", "journal_bytes", "The size of the journal"),
    ("journal.unsynced_bytes", "journal_unsynced_bytes", "What a loss of power would take"),
    ("journal.appended_records", "journal_records_total", "Records appended since the start"),
    ("journal.appended_bytes", "journal_appended_bytes_total", "Bytes appended since the start"),
    ("journal.snapshots", "journal_snapshots_total", "Snapshots written since the start"),
    ("journal.snapshot_s", "journal_snapshot_seconds", "How long the last snapshot took"),
    ("journal.bytes_since_snapshot", "journal_since_snapshot_bytes", "Journal that no snapshot holds"),
    ("journal.free_bytes", "journal_free_bytes", "What is free on the journal's disk"),
    ("journal.followers", "journal_followers", "Brokers that follow this one"),
    (
        "journal.followers_behind",
        "journal_followers_behind_records",
        "What the slowest of them has not been sent",
    ),
    ("readers.children", "reader_processes", "Processes that answer queries"),
    ("readers.forks", "reader_processes_started_total", "Processes started to answer queries"),
    ("readers.killed", "reader_processes_killed_total", "Processes ended in the middle of an answer"),
    ("readers.deaths", "reader_processes_died_total", "Processes that ended by themselves"),
    ("following.connected", "following_connected", "Whether the leader is connected"),
    ("following.sequence", "following_sequence", "The leader's record that the dataset is at"),
    ("following.leader_sequence", "following_leader_sequence", "The last record that the leader told of"),
    ("following.lag_s", "following_lag_seconds", "How far behind the leader the dataset is"),
    ("following.snapshots", "following_snapshots_total", "Snapshots fetched from the leader"),
    ("following.connections", "following_connections_total", "Connections made to the leader"),
    ("outputs.sent", "output_messages_total", "Messages that outputs have delivered"),
    ("outputs.waiting", "output_messages_waiting", "Messages that wait for their receivers"),
    ("inputs.taken", "input_messages_total", "Messages that inputs have dealt with"),
    ("inputs.refused", "input_messages_refused_total", "Of these, messages that no update is made of"),
    *RELAY_FIGURES,
)


class Metrics:
    """All of them as text; `state` is what /health tells, `meters` are kept by whoever measures."""

    def __init__(self, state: Callable[[], dict[str, Any]], meters: tuple[Collector, ...]) -> None:
        self._state = state
        exposition = Exposition(self, meters)
        self.page, self.read = exposition.page, exposition.read

    def collect(self) -> Iterator[Metric]:
        """The figures of this moment (the interface of a Prometheus collector)."""
        state = self._state()
        yield figure("triplewire_healthy", "Whether the core answers in time", state["status"] != "stuck")
        yield from _problems(state.get("problems"))
        yield build_info("triplewire_")
        yield from _kinds(state.get("kinds", ()))
        for place, name, meaning in _FIGURES:
            value: Any = state
            for key in place.split("."):
                value = value.get(key) if isinstance(value, dict) else None
            if value is None:
                continue
            yield figure(f"triplewire_{name}", meaning, value)


def _problems(problems: Container[str] | None) -> Iterator[Metric]:
    """Each part by itself, also those that are well."""
    if problems is None:
        return
    found = GaugeMetricFamily(
        "triplewire_problem", "Whether a part of the broker does not work", labels=["part"]
    )
    for part in PARTS:
        found.add_metric([part], float(part in problems))
    yield found


def _kinds(kinds: Iterable[dict[str, Any]]) -> Iterator[Metric]:
    """Subscriptions and units by how they are followed and by the form of their query."""
    labels = ["followed", "form"]
    of = "by how the answer is followed and the form of its query"
    held = GaugeMetricFamily("triplewire_subscriptions_by_kind", f"Subscriptions {of}", labels=labels)
    units = GaugeMetricFamily("triplewire_units_by_kind", f"Different queries {of}", labels=labels)
    for kind in kinds:
        held.add_metric([kind["followed"], kind["form"]], float(kind["subscriptions"]))
        units.add_metric([kind["followed"], kind["form"]], float(kind["units"]))
    yield held
    yield units
