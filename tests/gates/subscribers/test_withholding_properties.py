"""For any sequence of token expiries, nothing withheld is sent, and the notifications still add up to the results."""

from __future__ import annotations

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import precondition, rule
from support.examples import examples
from support.outbox_machine import OutboxMachine, names, plain

from triplewire.broker.model import Failure, Notification
from triplewire.gates.subscribers.withholding import WithholdingSendQueue

pytestmark = pytest.mark.slow


class WithholdingMachine(OutboxMachine):
    """The send queue's state machine, extended so that any set of subscriptions can be withheld."""

    make = WithholdingSendQueue

    def open(self):
        super().open()
        self.withheld = set()

    async def send(self, batch):
        self.check(batch)
        await super().send(batch)

    def write(self, batch):
        self.check(batch)
        super().write(batch)

    def check(self, batch):
        """Check that the batch contains no notification of a withheld subscription."""
        sent_names = {message.spuid[0] for message, _ in batch if isinstance(message, Notification)}
        assert not sent_names & self.withheld

    @precondition(lambda self: self.away is None)
    @rule(names=st.sets(names | plain, min_size=1))
    def token_runs_out(self, names):
        fresh = names - self.withheld
        self.withheld |= fresh
        spuids = [self.spuid(name) for name in fresh]
        self.outbox.withhold_notifications(
            {spuid: Failure("invalid_grant", 401, "no", spuid=spuid) for spuid in spuids}
        )

    @precondition(lambda self: self.away is None)
    @rule()
    def token_comes(self):
        self.outbox.release_withheld_notifications([self.spuid(name) for name in self.withheld])
        self.withheld.clear()

    @precondition(lambda self: self.away is None)
    @rule(name=names | plain)
    def restart_subscription(self, name):
        """Subscribe again, with a new token that also releases the subscription."""
        self.withheld.discard(name)
        self.outbox.release_withheld_notifications([self.spuid(name)])
        super().restart_subscription(name)

    def read_all(self):
        if self.away is None:
            self.token_comes()
        super().read_all()


TestWithholding = WithholdingMachine.TestCase
TestWithholding.settings = settings(max_examples=examples(200), stateful_step_count=40, deadline=None)
