"""The recorder and the gates of a broker's histories. A broker that has never had any does not import this module."""

from __future__ import annotations

import contextlib

from triplewire.broker.history.edits import Edit
from triplewire.broker.history.recorder import HistoryRecorder
from triplewire.broker.runtime.threads import WorkerThreads
from triplewire.gates.history.edit_gate import HistoryEditGate
from triplewire.gates.history.gate import HistoryGate

from .part import PartContext


class HistoryService:
    """The recorder, gates and worker thread that all histories share. They last until the broker calls `close`.

    Create the service on the event loop.
    """

    def __init__(self, context: PartContext) -> None:
        config, engine = context.config, context.engine
        # The thread lasts as long as the broker, because a reader process ends with the thread that has forked it.
        self.worker = WorkerThreads(1, "histories")
        recorder = self.recorder = HistoryRecorder(config.store, engine.require_embedded_store())
        self._read_gate = HistoryGate(
            lambda: recorder.histories, lambda: engine.scheduler, config.scheduler, config.limits
        )
        self.gate = HistoryEditGate(
            self._read_gate, lambda: recorder.histories, lambda: context.replication.write_executor, config.limits
        )

    def check_forwarded_edit(self, text: str) -> None:
        """Raise `Forbidden` or `Conflict` if this broker has the history of an edit, but would ignore the edit."""
        if (edit := Edit.decode(text)) is not None and (history := self.recorder.histories.get(edit.history)):
            history.file.check_edit(edit)

    def close(self) -> None:
        """End the reads, commit the waiting points, and close the files."""
        self.worker.stop()
        with contextlib.closing(self.recorder), contextlib.closing(self.gate):
            self._read_gate.close()
