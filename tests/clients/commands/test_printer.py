import io
import json
from collections import Counter

import pytest
from pyoxigraph import Literal, NamedNode

from triplewire.broker.errors import ConnectionLost
from triplewire.broker.model import BindingsDelta, Notification, Query
from triplewire.clients.callbacks import (
    Callbacks,
    InitialResultsReceived,
    ResultsChanged,
    SubscriptionEnded,
    SubscriptionFailed,
)
from triplewire.clients.commands.subscribe import NotificationPrinter
from triplewire.clients.live_query import LiveQuery
from triplewire.clients.prefixes import TermFormatter

A, ONE = NamedNode("http://example.org/a"), Literal("one\ttwo")
LIVE = LiveQuery(Query("SELECT"), None, Callbacks())


def notification(sequence, added=(), removed=(), variables=("x", "y")):
    return Notification("spuid:1", None, sequence, BindingsDelta(variables, Counter(added), Counter(removed)))


def deliver(printer, *events):
    for event in events:
        for function, argument in printer.select_callbacks(event):
            function(argument)


class Out(io.StringIO):
    """A text buffer that counts its flushes."""

    flushed = 0

    def flush(self):
        self.flushed += 1


@pytest.fixture
def out():
    return Out()


def test_result_rows_are_printed_with_plus_or_minus_and_removed_rows_first(out):
    deliver(
        NotificationPrinter(out),
        InitialResultsReceived(LIVE, notification(0, [(A, None)])),
        ResultsChanged(LIVE, notification(1, [(A, ONE), (A, ONE)], [(A, None)])),
    )

    assert out.getvalue() == (
        "#\t?x\t?y\n"
        "+\t<http://example.org/a>\t\n"
        "-\t<http://example.org/a>\t\n"
        '+\t<http://example.org/a>\t"one\\ttwo"\n'
        '+\t<http://example.org/a>\t"one\\ttwo"\n'
    )


def test_output_is_flushed_after_each_notification(out):
    printer = NotificationPrinter(out)
    deliver(printer, InitialResultsReceived(LIVE, notification(0, [(A, ONE)])))
    before = out.flushed

    deliver(printer, ResultsChanged(LIVE, notification(1, [(A, A)])))

    assert out.flushed > before > 0


def test_rows_are_colored_and_iris_shortened_to_prefixed_names_on_a_terminal(out):
    printer = NotificationPrinter(out, TermFormatter({"ex": "http://example.org/"}))

    deliver(
        printer,
        InitialResultsReceived(LIVE, notification(0, [(A, Literal(1))])),
        ResultsChanged(LIVE, notification(1, [], [(A, A)])),
    )

    assert "\x1b[32m+\tex:a\t1\x1b[0m\n" in out.getvalue()
    assert "\x1b[31m-\tex:a\tex:a\x1b[0m\n" in out.getvalue()


def test_json_mode_prints_one_protocol_message_per_line(out):
    deliver(
        NotificationPrinter(out, as_json=True),
        InitialResultsReceived(LIVE, notification(0)),
        ResultsChanged(LIVE, notification(1, [(A, ONE)])),
    )

    first, changed = (json.loads(line)["notification"] for line in out.getvalue().splitlines())
    assert (first["sequence"], changed["sequence"]) == (0, 1)
    assert len(changed["addedResults"]["results"]["bindings"]) == 1


def test_header_is_reprinted_when_variables_become_known(out):
    """An older broker may omit the variables from empty results."""
    deliver(
        NotificationPrinter(out),
        InitialResultsReceived(LIVE, notification(0, variables=())),
        ResultsChanged(LIVE, notification(1, [(A, ONE)])),
    )

    assert out.getvalue().startswith("#\n#\t?x\t?y\n+")


async def test_printer_stops_after_count_notifications(out):
    printer = NotificationPrinter(out, notifications_until_exit=1)
    deliver(printer, InitialResultsReceived(LIVE, notification(0)))
    before = printer.stopped.is_set()
    deliver(
        printer,
        ResultsChanged(LIVE, notification(1, [(A, A)])),
        ResultsChanged(LIVE, notification(2, [(A, ONE)])),
    )

    assert (before, printer.stopped.is_set(), printer.error) == (False, True, None)
    assert out.getvalue().count("+") == 1


async def test_count_0_stops_after_initial_results(out):
    printer = NotificationPrinter(out, notifications_until_exit=0)

    deliver(printer, InitialResultsReceived(LIVE, notification(0, [(A, A)])))

    assert printer.stopped.is_set()


async def test_printer_stops_with_the_error_of_a_failed_subscription(out):
    printer, error = NotificationPrinter(out), ConnectionLost("gone")

    deliver(printer, SubscriptionFailed(LIVE, error))

    assert printer.stopped.is_set()
    assert printer.error is error


async def test_unsubscribe_does_not_stop_the_printer(out):
    printer = NotificationPrinter(out)

    deliver(printer, SubscriptionEnded(LIVE, "spuid:1"))

    assert not printer.stopped.is_set()


async def test_printer_stops_on_broken_pipe(out):

    class Closed(io.StringIO):
        def write(self, _):
            raise BrokenPipeError

    printer = NotificationPrinter(Closed())

    deliver(printer, InitialResultsReceived(LIVE, notification(0)))

    assert isinstance(printer.error, BrokenPipeError)
