"""What the removal of an alarm rule will cause, for the operator who has to confirm it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from triplewire.broker.automation.alarms.stored import QuadChanges, StoredAlarms
from triplewire.broker.config import Config
from triplewire.broker.config.graph_settings import expand_output_graphs
from triplewire.broker.model.derived_graphs import SourceGraph
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.gates.subscribers.internal_subscription import load_configured_query
from triplewire.spu.analysis.analysis import analyze_query


def describe_removals(
    removed_rules: Iterable[tuple[str, SourceGraph]], store: EmbeddedStore, config: Config
) -> dict[str, str]:
    """Return a sentence for each removed rule that has open alarms, by the rule's name. This takes the store lock."""
    descriptions = {}
    for name, graph in removed_rules:
        with store.store_lock:
            alarms = StoredAlarms(name, graph, store.match_quads)
            count = alarms.count_open_alarms()
            changes = alarms.plan_removal(now_ns=0)
        if count:
            alarms_text = "its open alarm" if count == 1 else f"its {count:,} open alarms"
            outputs_text = ", and ".join(_describe_outputs(changes, config)) or "no output sends anything for that"
            descriptions[name] = f"removing or renaming alarms.{name} clears {alarms_text}, and {outputs_text}"
    return descriptions


def _describe_outputs(changes: QuadChanges, config: Config) -> Iterator[str]:
    """Describe what each output will send, if the changes can affect the output's query."""
    sparql = config.sparql
    for name, output in config.outputs.items():
        if output.kind is None:
            continue
        query = load_configured_query(f"outputs.{name}", expand_output_graphs(output, sparql.prefixes))
        analysis = analyze_query(
            query, base_iri=sparql.base_iri, prefixes=sparql.prefixes, union_default_graph=sparql.union_default_graph
        )
        patterns = analysis.triple_patterns
        if any(pattern.match_quad(quad) is not None for pattern in patterns for quad in changes.inserted):
            yield f"outputs.{name} sends the change of each one that its query lists"
        elif any(pattern.match_quad(quad) is not None for pattern in patterns for quad in changes.deleted):
            if output.body_removed:
                yield f"outputs.{name} sends {output.body_removed!r:.200} for each one that its query lists"
            elif not output.body:
                yield f"outputs.{name} sends a removed row for each one that its query lists"
