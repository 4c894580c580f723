"""For any updates, slow reads and disconnects, the notifications add up to the results, numbered without gaps."""

from __future__ import annotations

import pytest
from hypothesis import settings
from support.examples import examples
from support.outbox_machine import OutboxMachine

pytestmark = pytest.mark.slow

TestOutbox = OutboxMachine.TestCase
TestOutbox.settings = settings(max_examples=examples(200), stateful_step_count=40, deadline=None)
