"""The check for a message in the short form that has several values for one sensor, quantity and time."""

from __future__ import annotations

from triplewire.broker.config import InputConfig
from triplewire.gates.connectors.conversion.elements import ConvertedMessage


def describe_lost_values(converted: ConvertedMessage, config: InputConfig) -> str:
    """Return a warning if a history can keep only one of a message's values, and otherwise an empty string."""
    if not config.is_short_form or len(converted.elements) < 2:
        return ""
    first_values: dict[object, object] = {}
    for element in converted.elements:
        if element.reason or (values := element.values) is None:
            continue
        moment = values["sensor"], values["property"], element.time
        if first_values.setdefault(moment, values["value"]) != values["value"]:
            return (
                f"a message had several values of {values['property']!r:.100} from {values['sensor']!r:.200} for the "
                "same time, of which only the last is kept; check `time`, and the device's clock"
            )
    return ""
