"""A converted message, whose elements each end with one outcome. Without `each`, the message is its only element.

In the short form, each value is an element.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime

from triplewire.broker.errors import MalformedRequest
from triplewire.broker.model import DeclaredReading, ElementOutcome, FeedGraph, Update, UpdateResult
from triplewire.gates.connectors.message import InputMessage

from .paths import MessagePathContext


@dataclass(slots=True, eq=False)
class Element:
    """One element of a message. It is *pending* while it has an update but no outcome.

    Attributes:
        values: The values of the update's variables, unless one cannot be read.
        time: The time of the reading, in the short form or with `newest_by`.
        reason: The reason why the element is *left out*: skipped, refused or unmatched. Otherwise it is empty.
        is_set_aside: Whether the element has been stored for a retry.
        declared: In the short form, what the update replaces.
    """

    context: MessagePathContext
    values: dict[str, object] | None = None
    update: Update | None = None
    time: datetime | None = None
    outcome: ElementOutcome | None = None
    reason: str = ""
    is_set_aside: bool = False
    declared: DeclaredReading | None = None

    def leave_out(self, outcome: ElementOutcome, reason: str) -> None:
        """Decide that the element is not applied."""
        name = self.context.element_key_or_index
        self.outcome = outcome
        if name is not None:
            parent = "".join(f" of {each!r:.50}" for each in self.context.element_location[-2:-1])
            reason = f"element {name!r:.50}{parent}: {reason}"
        self.reason = reason[:300].encode(errors="backslashreplace").decode()  # JSON can contain lone surrogates

    def compute_id(self) -> str:
        """Return an ID from the element's name and content. Unlike a position, it survives a new filter in `each`."""
        name = self.context.element_key_or_index
        try:
            content = [name, self.context.current_json_element]
            # Two parents can have equal elements, which the values from those parents tell apart.
            content += [path.extract_or_none(self.context) for path in self.context.parent_paths]
            text = json.dumps(content, default=str)
        except RecursionError:
            text = json.dumps(name)
        return hashlib.blake2b(text.encode(), digest_size=8).hexdigest()


@dataclass(slots=True, eq=False)
class ConvertedMessage:
    """The elements of a message.

    Attributes:
        before: An update that must run first, in the same transaction.
        is_atomic: Whether one refused element refuses the whole message.
        filters: Whether skipped and unmatched elements are intended, and so are not set aside.
        is_snapshot_changed: Whether the update with `before` has changed the dataset, which it can without any element.
        result: The result of the update, once it is applied. Of the messages of a batch, only the first has it.
        contexts: All that `each` has selected, including what has given no element.
        feed_graph: The graph that `before` empties, if the store can plan each element separately.
        gap_count: The number of markers such as `n/a`, which give no element but count as skipped.
    """

    message: InputMessage
    elements: list[Element]
    before: Update | None = None
    is_atomic: bool = False
    filters: bool = False
    is_snapshot_changed: bool = False
    result: UpdateResult | None = None
    contexts: Sequence[MessagePathContext] = ()
    gap_count: int = 0
    feed_graph: FeedGraph | None = None

    @property
    def pending(self) -> list[Element]:
        """The elements that have no outcome yet."""
        return [element for element in self.elements if element.outcome is None]

    @property
    def updates(self) -> list[Update]:
        """The updates of the pending elements."""
        return [element.update for element in self.elements if element.outcome is None and element.update is not None]

    @property
    def dropped(self) -> list[Element]:
        """The elements that are left out, unless that is intended."""
        if self.filters:
            return [element for element in self.elements if element.outcome is ElementOutcome.REFUSED]
        return [element for element in self.elements if element.reason]

    @property
    def unstored(self) -> list[Element]:
        """The dropped elements that are still to be set aside."""
        return [element for element in self.dropped if not element.is_set_aside]

    @property
    def is_all_unstored(self) -> bool:
        """Whether the whole message is to be set aside, because nothing of it is applied or has been stored."""
        return self.before is None and len(self.unstored) == len(self.elements)

    @property
    def has_set_aside_elements(self) -> bool:
        """Whether any element has been set aside."""
        return any(element.is_set_aside for element in self.elements)

    @property
    def is_incomplete_snapshot(self) -> bool:
        """Whether `before` must not run, because it would delete the thing whose element is refused."""
        return self.before is not None and self.count(ElementOutcome.REFUSED) > 0

    def count(self, outcome: ElementOutcome) -> int:
        """Return the number of elements with an outcome."""
        return sum(element.outcome is outcome for element in self.elements)

    def raise_if_refused(self) -> None:
        """Raise `MalformedRequest` if the conversion has left nothing to apply, or a fault in an atomic message."""
        if not (dropped := self.unstored):
            return
        is_all = len(dropped) == len(self.elements)
        for element in dropped:
            if element.outcome is ElementOutcome.REFUSED and (is_all or self.is_atomic):
                raise MalformedRequest(element.reason)
        if is_all:
            raise MalformedRequest(f"no element has all required values; {dropped[-1].reason}")

    def refuse_rest(self, reason: str) -> None:
        """Refuse all elements that have not been set aside, for a reason that concerns the whole message."""
        for element in self.elements:
            if not element.is_set_aside:
                element.outcome = ElementOutcome.REFUSED
                element.reason = reason

    def mark_set_aside(self, outcomes_by_id: Mapping[str, ElementOutcome]) -> None:
        """Leave out the elements that an earlier attempt has set aside, because a retry applies those."""
        for element in self.elements if outcomes_by_id else ():
            if (outcome := outcomes_by_id.get(element.compute_id())) is not None:
                element.is_set_aside = True
                if element.outcome is None:
                    element.leave_out(outcome, "it has been set aside")
