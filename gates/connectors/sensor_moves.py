"""The check whether a reload would give the sensors of an input in the short form other IRIs.

The check does not depend on what is stored. The input still runs during the check, and a register or a backfill can
use the old IRIs before the first message arrives.
"""

from __future__ import annotations

from collections.abc import Mapping

from triplewire.gates.connectors.inputs.settings import InputSettings


def describe_sensor_moves(
    old_inputs: Mapping[str, InputSettings], new_inputs: Mapping[str, InputSettings]
) -> list[str]:
    """Return a text to confirm for each such input, including one that changes its form or is renamed."""
    old_by_state = {old.config.state_name or name: old for name, old in old_inputs.items()}
    moves = []
    for name, new in new_inputs.items():
        old = old_inputs.get(name) or old_by_state.get(new.config.state_name or name)
        if old is None or not (old.config.is_short_form or new.config.is_short_form):
            continue
        old_iris = old.converter.iri_templates
        new_iris = new.converter.iri_templates
        if old_iris and new_iris and set(old_iris).isdisjoint(new_iris):
            moves.append(
                f"inputs.{name} moves its sensors from {old_iris[0]} to {new_iris[0]}, "
                "while any stored readings, points and alarms stay at the old IRIs"
            )
        elif old.config.trim_ids != new.config.trim_ids:
            moves.append(
                f"inputs.{name} gives other IRIs to the sensors whose IDs have whitespace around them, "
                "while any stored readings, points and alarms stay at the old IRIs"
            )
    return moves
