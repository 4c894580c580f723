"""When an elected broker resigns."""

from __future__ import annotations

import pytest

from triplewire.broker.replication.writer_watchdog import (
    FAILED_TERMS_PERIOD_S,
    MAX_FAILED_TERMS,
    MAX_TAKEOVER_S,
    WriterWatchdog,
)


class Timeline:
    """A watchdog with a clock of its own, and the times at which it has resigned."""

    def __init__(self):
        self.now = 0
        self.resignations = []
        self.watchdog = WriterWatchdog(lambda: self.resignations.append(self.now), lambda: self.now)

    def spend(self, seconds, *, is_taking_over):
        for _ in range(int(seconds)):
            self.watchdog.check(is_taking_over=is_taking_over)
            self.now += 1


def test_broker_resigns_again_and_again_while_its_takeover_does_not_end():
    timeline = Timeline()
    timeline.spend(2.5 * MAX_TAKEOVER_S, is_taking_over=True)
    assert timeline.resignations == [MAX_TAKEOVER_S, 2 * MAX_TAKEOVER_S + 1]


def test_each_takeover_gets_the_full_time():
    timeline = Timeline()
    for _ in range(3):
        timeline.spend(MAX_TAKEOVER_S, is_taking_over=True)
        timeline.spend(1, is_taking_over=False)
    assert not timeline.resignations


@pytest.mark.parametrize(("term_s", "resignation_count"), [(10, 2), (FAILED_TERMS_PERIOD_S, 0)])
def test_broker_resigns_only_if_its_terms_fail_in_quick_succession(term_s, resignation_count):
    timeline = Timeline()
    for _ in range(2 * MAX_FAILED_TERMS):
        timeline.spend(term_s, is_taking_over=False)
        timeline.watchdog.record_failed_term()
    assert len(timeline.resignations) == resignation_count
