"""The dashboards that a broker stores, in the triples that `dashboards/broker_store.js` describes.

The web interface gives each version a random revision. The revision of a version that is deployed from a file is a hash
of its title and its definition instead. So the revision shows whether a dashboard was edited after its deployment, and
a script needs no state. As in the web interface, a write applies only to the revision that it is based on.
"""

from __future__ import annotations

import hashlib
import re
from collections import defaultdict
from dataclasses import dataclass

from pyoxigraph import Literal, NamedNode

from triplewire.broker.model.derived_graphs import DASHBOARDS_GRAPH
from triplewire.clients.sparql import SparqlClient

from .check import CheckResult, Dashboard, check_dashboard
from .files import encode_json, parse_json

ID_PATTERN = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,99}")
_IRI_PREFIX = "urn:triplewire:dashboard:"
_PROLOGUE = "PREFIX tw: <urn:triplewire:>"


@dataclass(frozen=True, slots=True)
class StoredDashboard:
    """The texts of a dashboard's triples. A text is None if its triple is missing.

    Attributes:
        is_repeated: Whether the broker has several versions, of which this is one.
    """

    title: str
    revision: str | None
    definition: str | None
    is_repeated: bool = False

    @classmethod
    def from_dashboard(cls, dashboard: Dashboard) -> StoredDashboard:
        """Return the version that deploys a checked dashboard."""
        title = re.sub("[\ud800-\udfff]", "\ufffd", dashboard["title"])
        definition = encode_json({key: value for key, value in dashboard.items() if key != "title"})
        return cls(title, _compute_revision(title, definition), definition)

    @property
    def is_deployed(self) -> bool:
        """Whether this version comes from a file, and not from the web interface or another program."""
        return not self.is_repeated and self.revision == _compute_revision(self.title, self.definition)

    def check(self) -> CheckResult:
        """Return the dashboard and its problems."""
        if self.is_repeated:
            return CheckResult(errors=["the broker has several versions of it, as after loading a dump twice"])
        if self.definition is None or self.revision is None:
            return CheckResult(errors=[f"it has no tw:{'revision' if self.revision is None else 'definition'}"])
        try:
            document = parse_json(self.definition)
        except ValueError as error:
            return CheckResult(errors=[str(error)])
        return check_dashboard(document | {"title": self.title} if isinstance(document, dict) else document)


class DashboardStore:
    """The dashboards of one broker. The methods raise the errors of `SparqlClient`."""

    def __init__(self, client: SparqlClient) -> None:
        self._client = client

    def fetch_prefixes(self) -> dict[str, str] | None:
        """Return the prefixes that the dashboards need not declare, or None if the broker does not say."""
        return self._client.prefixes()

    def fetch_all(self) -> dict[str, StoredDashboard]:
        """Return the dashboards that the client may read, keyed and sorted by ID."""
        return self._fetch("")

    def replace(self, dashboard_id: str, old: StoredDashboard | None, new: StoredDashboard | None) -> bool:
        """Create, replace or delete a dashboard if its version is still `old`. Return whether it is now `new`."""
        subject = NamedNode(_IRI_PREFIX + dashboard_id)
        triples = ""
        if new is not None:
            title, revision, definition = (Literal(text or "") for text in (new.title, new.revision, new.definition))
            triples = f"{subject} tw:title {title} ; tw:revision {revision} ; tw:definition {definition}"
        if old is None:
            condition = f"FILTER NOT EXISTS {{ {subject} tw:title ?title }}"
        elif old.revision is None:
            condition = f"{subject} tw:title ?title FILTER NOT EXISTS {{ {subject} tw:revision ?revision }}"
        else:
            condition = f"{subject} tw:revision ?revision FILTER(STR(?revision) = {Literal(old.revision)})"
        # Other triples about a dashboard, such as its owner, survive a deployment.
        properties = "FILTER(?property IN (tw:title, tw:revision, tw:definition))" if new else ""
        # To a client that may write but not read, every ID seems free. The WHERE clause therefore requires a temporary
        # triple, which such a client cannot see either, so that the client overwrites nothing.
        probe = f"{subject} tw:probe true"
        self._client.update(f"""{_PROLOGUE}
            INSERT DATA {{ {_in_graph(probe)} }} ;
            DELETE {{ {_in_graph(f"{subject} ?property ?value")} }} INSERT {{ {_in_graph(triples)} }}
            WHERE {{ {_in_graph(f"{probe} . {condition} OPTIONAL {{ {subject} ?property ?value {properties} }}")} }} ;
            DELETE DATA {{ {_in_graph(probe)} }}""")
        return self._fetch(f"VALUES ?dashboard {{ {subject} }}").get(dashboard_id) == new

    def _fetch(self, restriction: str) -> dict[str, StoredDashboard]:
        pattern = f"""{restriction} ?dashboard tw:title ?title FILTER(isIRI(?dashboard))
            OPTIONAL {{ ?dashboard tw:revision ?revision }} OPTIONAL {{ ?dashboard tw:definition ?definition }}"""
        versions_by_iri = defaultdict(list)
        for row in self._client.select(f"{_PROLOGUE} SELECT * {{ {_in_graph(pattern)} }}"):
            texts = {name: term.value for name, term in row.items() if isinstance(term, Literal | NamedNode)}
            versions_by_iri[texts["dashboard"]].append(texts)
        return {
            dashboard_id: StoredDashboard(
                texts.get("title", ""), texts.get("revision"), texts.get("definition"), is_repeated=bool(others)
            )
            for iri, (texts, *others) in sorted(versions_by_iri.items())
            if ID_PATTERN.fullmatch(dashboard_id := iri.removeprefix(_IRI_PREFIX))
        }


def _in_graph(pattern: str) -> str:
    return f"GRAPH {DASHBOARDS_GRAPH} {{ {pattern} }}"


def _compute_revision(title: str, definition: str | None) -> str:
    return f"sha256:{hashlib.sha256(encode_json([title, definition]).encode()).hexdigest()}"
