"""The recorder and the gates of a broker's histories. A broker that has never had any does not import this module."""

from __future__ import annotations

import contextlib

from triplewire.broker.errors import Forbidden
from triplewire.broker.history.edit.edits import Edit
from triplewire.broker.history.recorder import HistoryRecorder
from triplewire.broker.history.reload.redefinition import Redefinition
from triplewire.broker.runtime.threads import WorkerThreads
from triplewire.gates.history.edit_gate import HistoryEditGate
from triplewire.gates.history.gate import HistoryGate

from .history_exchange import DefinitionExchange
from .history_peers import PeerTasks
from .part import PartContext


class HistoryService:
    """The recorder, gates and worker thread that all histories share. They last until the broker calls `close`.

    Create the service on the event loop. `peers` is None unless the broker is a follower, or runs on Kafka.
    """

    def __init__(self, context: PartContext, exchange: DefinitionExchange) -> None:
        config, engine = context.config, context.engine
        self.exchange = exchange
        # The thread lasts as long as the broker, because a reader process ends with the thread that has forked it.
        self.worker = WorkerThreads(1, "histories")
        recorder = self.recorder = HistoryRecorder(config.store, engine.require_embedded_store())
        self.peers = None if context.replication.follower is None else PeerTasks(context, recorder, exchange)
        self._read_gate = HistoryGate(
            recorder.require_histories, lambda: engine.scheduler, config.scheduler, config.limits
        )
        self.gate = HistoryEditGate(
            self._read_gate, recorder.require_histories, lambda: context.replication.write_executor, config.limits
        )

    def check_forwarded_edit(self, text: str) -> None:
        """Raise `Forbidden` or `Conflict` if this broker has the history of an edit, but would ignore the edit."""
        if Redefinition.decode(text) is not None:
            raise Forbidden("only the writer's own settings change the definition of a history")
        if (edit := Edit.decode(text)) is not None and (history := self.recorder.histories.get(edit.history)):
            history.file.check_edit(edit)

    def close(self) -> None:
        """End the reads, commit the waiting points, and close the files."""
        self.worker.stop()
        if self.peers is not None:
            self.peers.close()
        with contextlib.closing(self.recorder), contextlib.closing(self.gate):
            self._read_gate.close()
