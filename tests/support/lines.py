"""Builders of single-column deltas and notifications for one subscription."""

from __future__ import annotations

from collections import Counter

from pyoxigraph import Literal

from triplewire.broker.model import BindingsDelta, Notification

VARS = ("x",)


def delta(added=(), removed=()):
    return BindingsDelta(VARS, Counter((Literal(n),) for n in added), Counter((Literal(n),) for n in removed))


def make_line_notification(sequence, change=None):
    return Notification("s", "a", sequence, change or delta([sequence]))
