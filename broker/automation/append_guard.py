"""The check that keeps a client which may only append from deleting data through a retention policy.

Such a client could give a stored subject its first time, or make a stored node a dependent of something that expires.
Either write is refused. The exception is a subject that the same load has created, because a load splits its file
anywhere.
"""

from __future__ import annotations

from collections import OrderedDict

from pyoxigraph import Quad

from triplewire.broker.errors import Forbidden
from triplewire.broker.model import GraphStoreWrite, QuadDelta, Update
from triplewire.broker.rights import Rights, graph_name_for_rights

from .dependents import DependentFinder, SubjectInGraph
from .retention import RetentionPolicy

_MAX_REMEMBERED_SUBJECTS = 100_000


class AppendGuard:
    """The check of clients' writes for one policy."""

    def __init__(self, policy: RetentionPolicy) -> None:
        self._policy = policy
        # The latest subjects that running loads have created, with the rights of their senders.
        self._loaded_subjects: OrderedDict[SubjectInGraph, Rights] = OrderedDict()

    @property
    def remembers_loads(self) -> bool:
        """Whether `check_write` must see every write, and not only those of clients that may only append."""
        return bool(self._loaded_subjects)

    def check_write(self, delta: QuadDelta, request: Update | GraphStoreWrite) -> None:
        """Raise `Forbidden` if a write would make stored quads expire that its sender may not delete."""
        rights = request.rights
        load_rights = rights if request.is_bulk else None
        if self._loaded_subjects:
            self._forget_subjects(delta, load_rights)
        if rights.writable_graphs is None:
            return
        dependents = self._policy.create_dependent_finder()
        for quad in delta.inserted:
            graph = quad.graph_name
            if not self._policy.covers_graph(graph) or rights.may_write(graph_name_for_rights(graph)):
                continue
            node = self._find_endangered_node(quad, dependents)
            if node is not None and (load_rights is None or self._loaded_subjects.get(node) != load_rights):
                name = graph_name_for_rights(graph)
                # A change of the default graph can have consequences in a graph of which the client knows nothing.
                subject_text = node[0] if rights.may_append(name) or rights.may_read(name) else "a subject"
                raise Forbidden(
                    f"this client may only append, and {self._policy.section} would delete the triples that "
                    f"{subject_text} already has; send a new subject and its time in one request"
                )
            if load_rights is not None and not dependents.has_quads(subject := (quad.subject, graph)):
                self._loaded_subjects[subject] = load_rights
                if len(self._loaded_subjects) > _MAX_REMEMBERED_SUBJECTS:
                    self._loaded_subjects.popitem(last=False)

    def _find_endangered_node(self, quad: Quad, dependents: DependentFinder) -> SubjectInGraph | None:
        if self._policy.find_expiry_second(quad) is None:
            return dependents.find_adopted_node(quad)
        subject = (quad.subject, quad.graph_name)
        # A further time is harmless, because the newest one counts.
        return subject if dependents.has_quads(subject) and not self._policy.find_expiry_seconds(subject) else None

    def _forget_subjects(self, delta: QuadDelta, load_rights: Rights | None) -> None:
        """Forget the subjects of loads that have ended, and those to which another sender adds quads."""
        if not self._policy.is_load_running:
            self._loaded_subjects.clear()
            return
        for quad in delta.inserted:
            if self._loaded_subjects.get(subject := (quad.subject, quad.graph_name)) != load_rights:
                self._loaded_subjects.pop(subject, None)
