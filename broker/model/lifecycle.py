"""The life cycle of the *parts* of a broker, which are the features whose settings can be reloaded.

A *section* is one table of the settings, such as `[triggers.alarm]`. A *takeover* makes a broker the writer on Kafka,
and its *term* lasts until it stops being the writer.

Theory of operation. A part is created without any section, so **a start is a reload from nothing**. A start, a reload
and a takeover on Kafka all take the parts, in a fixed order, through the same phases:

1. **Check.** Each part builds its sections from the settings, and opens no data. `triplewire check` ends here.
2. **Plan.** Each part compares those sections with its stored data, within limits, and returns a `Change`. Planning
   changes nothing. `--dry-run` ends here, and so does a reload that lacks a confirmation.
3. **Prepare.** Each change does its slow work while the broker serves. It then pauses the work that was built from the
   old settings.
4. **Commit.** One call on the core thread switches all parts, so each request meets either the old settings or the new.
   If one change fails, the earlier ones are undone. Otherwise each one *adopts* the settings on the event loop.

A part's background loops run in `Part.running`. A reload does not enter that context again, so a loop reads the
sections that the last change has adopted.

A start or a takeover cannot wait for a confirmation. It *holds* the harmful changes back, applies the rest, and says in
`/health` how to confirm. So a part must compare with what it has stored, and not only with the settings in force.

`broker/server/parts/part.py` has the interface of a part, and `broker/server/settings/applying.py` runs the phases.
`broker/server/running_order.py` starts and stops the parts, in step with the updates.
"""

from __future__ import annotations

import contextlib
import enum
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from .core import CoreRequestOutcome


class Reason(enum.Enum):
    """The occasion on which settings are put in force."""

    START = enum.auto()  # no port is open yet, and the stored data may come from any settings
    RELOAD = enum.auto()
    TAKEOVER = enum.auto()  # this broker has become the writer on Kafka, and its settings are unchanged


@dataclass(slots=True)
class Transaction:
    """The state that all changes share during their commit.

    Attributes:
        undo: The callbacks that restore the old settings, on the core thread, if a later change fails.
        outcome: The result and the notifications of what the changes have written to the dataset so far.
        is_final: Whether the new settings stay in force whatever follows.
        rehearse: Calls `rehearse` of all changes. A change does that before a step that it can undo only in part.
        will_infer: Whether a change is about to write other inferred triples. This is known after `rehearse`.
        after_inference: The callbacks of the changes that need the result of that write, which is final.
    """

    undo: contextlib.ExitStack = field(default_factory=contextlib.ExitStack)
    outcome: CoreRequestOutcome = field(default_factory=CoreRequestOutcome)
    is_final: bool = False
    rehearse: Callable[[], None] = lambda: None
    will_infer: bool = False
    after_inference: list[Callable[[], None]] = field(default_factory=list)

    def make_final(self) -> None:
        """Drop the callbacks in `undo`, because a change has done what cannot be undone. No later one may fail."""
        self.undo.pop_all()
        self.is_final = True

    def finish_inference(self) -> None:
        """Call `make_final` and then `after_inference`, because the derived graphs are written."""
        self.make_final()
        for callback in self.after_inference:
            callback()


class Change:
    """One part's step from the settings in force to new ones. This base class changes nothing.

    A change may be dropped unused, so it must acquire resources only in `prepared`.

    Attributes:
        confirmations: The harm that the change may do, such as a deletion. A reload then needs `--yes`.
        warnings: What looks wrong or has not worked. The change can add to the list until `prepared` has ended.
        resumed: The full names of unchanged sections that had stopped, and that the change starts again.
    """

    def __init__(self) -> None:
        self.confirmations: list[str] = []
        self.warnings: list[str] = []
        self.resumed: list[str] = []

    def prepared(self) -> contextlib.AbstractAsyncContextManager[None]:
        """Return the context in which the commit happens, on the event loop.

        Entering it does the slow work, and pauses whatever was built from the old settings. If the block raises, the
        part must continue with the old settings. Otherwise the new ones are in force, and leaving must not raise.
        """
        return contextlib.nullcontext()

    def rehearse(self, transaction: Transaction) -> None:
        """Raise what `commit` would raise for these settings, but change nothing. This runs on the core thread."""

    def commit(self, transaction: Transaction) -> None:
        """Switch to the new settings, on the core thread and between two requests. All updates wait meanwhile.

        Raises:
            BrokerError, ConfigError: The new settings cannot be put in force.
        """

    def adopt(self) -> None:
        """Switch what belongs to the event loop, right after all changes are committed. This must not raise."""


@dataclass(frozen=True, slots=True)
class Status:
    """A part's contribution to `/health`, and through it to `/metrics`.

    Attributes:
        report: The counters and gauges, by their key in `/health`, such as `triggers`.
        problems: What is failing now, by component. An empty text is no problem.
    """

    report: dict[str, Any] = field(default_factory=dict)
    problems: dict[str, str] = field(default_factory=dict)
