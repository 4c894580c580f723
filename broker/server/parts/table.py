"""The list of all parts."""

from __future__ import annotations

from typing import Any

from triplewire.broker.telemetry.health import HEALTH_COMPONENTS

from .automation import AutomationPart
from .connectors import ConnectorsPart
from .derivers import DeriversPart
from .histories import HistoriesPart
from .named_updates import NamedUpdatesPart
from .part import Part
from .prefixes import PrefixesPart
from .summaries import SummariesPart

# Each phase visits the parts in this order. Insert a new part before the derivers if its commit can fail, and
# otherwise before the connectors.
PARTS: tuple[type[Part[Any]], ...] = (
    PrefixesPart,  # first, because the others may use a new prefix
    HistoriesPart,  # before any write, so that the new queries record it, and the old ones do not
    DeriversPart,  # its write cannot be undone
    AutomationPart,  # its triggers run on the new derived graphs
    NamedUpdatesPart,
    SummariesPart,
    ConnectorsPart,  # last, so that inputs pause only after the others' slow work
)

PART_METRICS = tuple(metric for part in PARTS for metric in part.metrics)
ALL_COMPONENTS = (*HEALTH_COMPONENTS, *(component for part in PARTS for component in part.components))
