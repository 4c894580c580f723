"""The naive model of a broker: a set of asserted quads, from which all other state is recomputed after a change."""

from __future__ import annotations

import time
from collections.abc import Iterable
from http import HTTPStatus
from typing import NamedTuple

from .rdf import DEFAULT, HANDLED, View


class Client(NamedTuple):
    """A client and its rights. None stands for all graphs."""

    name: str
    read: tuple[str, ...] | None = None
    append: tuple[str, ...] | None = None
    write: tuple[str, ...] | None = None

    def may_read(self, graph):
        return self.read is None or graph in self.read

    def may_write(self, graph):
        return self.write is None or graph in self.write

    def may_append(self, graph):
        return self.may_write(graph) or graph in self.append


OPERATOR = Client("operator")
EDITOR = Client("editor", read=(DEFAULT, ":m"), append=(), write=(DEFAULT,))
DEVICE = Client("device", read=(":m",), append=(DEFAULT, ":m"), write=())
CLIENTS = (OPERATOR, EDITOR, DEVICE)


class Change(NamedTuple):
    """Quads to delete, and quads to insert afterward."""

    deleted: Iterable[tuple] = ()
    inserted: Iterable[tuple] = ()


class RefusedError(Exception):
    """The broker must refuse a request with the status in the argument, and change nothing."""


class Feature:
    """A feature of the broker: its settings, data that exercises it, and its naive implementation."""

    def build_settings(self, directory):
        """Return sections of the broker's settings. Files that they name go into `directory`."""
        return {}

    def draw_quads(self, rng, model):
        """Return a few random quads for a client to insert."""
        return []

    def derive(self, asserted):
        """Return the quads that the dataset has in addition to the asserted ones."""
        return ()

    def check_write(self, model, client, view_after):
        """Raise `RefusedError` if a client's write must not turn the model's dataset into `view_after`."""

    def record_load(self, model):
        """Note that `triplewire load` has sent a request."""

    def react(self, model):
        """Return the next update that the broker makes by itself, or None. This is called after each change."""
        return

    def restart(self):
        """Forget what the broker has only in memory."""

    def check_health(self, model, report):
        """Assert that the leader's health report agrees with the model."""


class Model:
    """The state that a broker must have. Earlier features make their own updates first."""

    def __init__(self, features):
        self.features = features
        # Commands and journal records use the machine's clock, so another start would be a step of the clock.
        self.now_s = int(time.time())
        self.clock_error_s = 0  # the part of `now_s` that has not really passed
        self.asserted = frozenset()
        self.view = View(())  # the whole dataset
        self.requests_by_key = {}

    def view_as(self, client):
        """Return the part of the dataset that a client may read."""
        return self.view if client.read is None else View(quad for quad in self.view.quads if quad[3] in client.read)

    def write(self, client, request, key=None):
        """Apply a client's request, and return whether it is a retry. Raise `RefusedError` if it must fail."""
        if (client, key) in self.requests_by_key:
            if self.requests_by_key[client, key] != request.http:
                raise RefusedError(HTTPStatus.UNPROCESSABLE_ENTITY)
            return True
        deleted, inserted = map(set, request.plan(self, client))
        require(all(client.may_write(quad[3]) for quad in deleted))
        require(all(client.may_append(quad[3]) for quad in inserted))
        require(not any(quad[3].startswith("tw:") and quad[3] != HANDLED for quad in inserted))
        asserted = (self.asserted - deleted) | inserted
        view = self._build_view(asserted)
        for feature in self.features:
            feature.check_write(self, client, view)
        self.asserted = asserted
        self.view = view
        if key is not None:
            self.requests_by_key[client, key] = request.http
        return False

    def apply(self, change):
        """Change the asserted quads without any check."""
        self.asserted = self.asserted.difference(change.deleted).union(change.inserted)
        self.view = self._build_view(self.asserted)

    def settle(self):
        """Make the broker's own updates, one at a time, until there is none left."""
        while change := next(filter(None, (feature.react(self) for feature in self.features)), None):
            self.apply(change)

    def restart(self):
        for feature in self.features:
            feature.restart()
        self.view = self._build_view(self.asserted)

    def _build_view(self, asserted):
        quads = asserted
        for feature in self.features:
            quads = quads.union(feature.derive(quads))
        return View(quads)


def require(is_permitted):
    """Refuse a request with 403 unless a condition holds."""
    if not is_permitted:
        raise RefusedError(HTTPStatus.FORBIDDEN)
