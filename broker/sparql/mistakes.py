"""The mistakes for which Oxigraph reports no error, although the results are hardly what the author wants.

The search needs only the syntax tree. If that is the tree of a shape, its `Findings` serve all texts of the shape.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from enum import StrEnum, auto
from typing import NamedTuple

from triplewire.broker.values.zones import ZONE_DESCRIPTION

from . import placeholders
from .expressions.zones import find_zone_constant, read_zone_constant
from .geometry.mistakes import SpatialConstant, list_spatial_constants
from .misplaced_aggregates import find_misplaced_aggregates
from .outer_variables import find_outer_variable_warnings
from .pattern_mistakes import PatternCall, describe_invalid_calls, list_pattern_calls
from .tree import Constant, GroupGraphPattern, Select, walk
from .unbound_columns import find_unbound_column_warnings

# Percent-encoding can triple this, and a proxy may allow only 4 KiB for all headers of a response.
_MAX_WARNING_BYTES = 1000


class MistakeKind(StrEnum):
    """A kind of mistake, as `/explain` names it."""

    MISPLACED_AGGREGATE = auto()  # an error in a client's request
    OUTER_VARIABLE = auto()
    UNBOUND_COLUMN = auto()
    UNKNOWN_ZONE = auto()
    INVALID_PATTERN = auto()  # likewise an error
    UNKNOWN_UNIT = auto()  # likewise an error
    UNSUPPORTED_GEOMETRY = auto()


class Mistake(NamedTuple):
    """A mistake in a query or an update. `message` is one line, and also says what to write instead."""

    kind: MistakeKind
    message: str


class Findings:
    """The mistakes in a query or in the WHERE clauses of an update, as far as they are known without the constants."""

    def __init__(self, roots: Iterable[Select | GroupGraphPattern]) -> None:
        messages: list[tuple[MistakeKind, str]] = []
        self._pattern_calls: list[PatternCall] = []
        self._zones: list[Constant] = []
        self._spatial_constants: list[SpatialConstant] = []
        for root in roots:
            self._spatial_constants += list_spatial_constants(root)
            self._zones += filter(None, map(find_zone_constant, walk(root, services=False)))
            messages += [(MistakeKind.MISPLACED_AGGREGATE, text) for _, text in find_misplaced_aggregates(root)]
            messages += [(MistakeKind.OUTER_VARIABLE, text) for text in find_outer_variable_warnings(root)]
            messages += [(MistakeKind.UNBOUND_COLUMN, text) for text in find_unbound_column_warnings(root)]
            self._pattern_calls += list_pattern_calls(root)
        self._templates = [(kind, placeholders.split_at_constants(text)) for kind, text in dict.fromkeys(messages)]

    @property
    def is_empty(self) -> bool:
        """Whether the texts have no mistake, whatever their constants are."""
        return not (self._templates or self._pattern_calls or self._zones or self._spatial_constants)

    def list_mistakes(self, constants: Sequence[str] = ()) -> list[Mistake]:
        """List the mistakes. If the trees are those of a shape, `constants` are the constants of one of its texts."""
        mistakes = []
        for kind, parts in self._templates:
            message = placeholders.fill_in_constants(parts, constants)
            mistakes.append(Mistake(kind, " ".join(message.split())))  # a quoted string can have several lines
        for text in dict.fromkeys(zone.fill_in(constants) for zone in self._zones):
            if read_zone_constant(text) is None:
                message = f"ADJUST has no value, because {' '.join(text.split()):.100} is not {ZONE_DESCRIPTION}."
                mistakes.append(Mistake(MistakeKind.UNKNOWN_ZONE, message))
        for spatial in self._spatial_constants:
            if message := spatial.describe_mistake(spatial.constant.fill_in(constants)):
                kind = MistakeKind.UNKNOWN_UNIT if spatial.is_unit else MistakeKind.UNSUPPORTED_GEOMETRY
                mistakes.append(Mistake(kind, message))
        invalid_calls = describe_invalid_calls(self._pattern_calls, constants)
        return mistakes + [Mistake(MistakeKind.INVALID_PATTERN, text) for text in invalid_calls]


def join_warnings(warnings: Iterable[str]) -> str:
    """Join warnings for a client, one on each line. Leave out repetitions, and what does not fit into a header."""
    data = "\n".join(dict.fromkeys(filter(None, warnings))).encode(errors="replace")
    if len(data) <= _MAX_WARNING_BYTES:
        return data.decode()
    text = data[:_MAX_WARNING_BYTES].decode(errors="ignore")
    return text.rpartition("\n")[0] or f"{text}..."
