"""Checks the things of a register, and builds the updates that replace its previous version in a broker.

A register is a file of things without times, such as stations. Its facts go into the same graph as other data, so that
queries, shapes and rules see them without `GRAPH`. To replace them later, the import also writes which things the
register has, and which properties and classes it gives them:

    <sensor/7>          <urn:triplewire:inRegister>        <register/stations> .
    <register/stations> <urn:triplewire:registerProperty>  <capacity> ;
                        <urn:triplewire:registerClass>     <Station> .

The register owns those properties and classes of those things. An import deletes all their values, including any that a
client has written, and inserts the file's. Other facts about the things, such as their readings, stay.

The updates depend only on the file, and can be repeated. The broker notifies subscribers only of the net change.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final
from urllib.parse import unquote

from triplewire.broker.values.namespaces import RDF, RDFS

from .geometries import GEOSPARQL
from .plan import ConstantTerm, MappingPlan

if TYPE_CHECKING:
    from .plain.evaluation import Quad

IN_REGISTER: Final = "urn:triplewire:inRegister"
REGISTER_PROPERTY: Final = "urn:triplewire:registerProperty"
REGISTER_CLASS: Final = "urn:triplewire:registerClass"
MAX_UPDATE_CHARS: Final = 1 << 20
_RDF_TYPE: Final = f"{RDF}type"
_MAX_LISTED_THINGS: Final = 5
_MAX_TABLE_THINGS: Final = 8
_MAX_CELL_CHARS: Final = 40


def find_register_iri(mapping: MappingPlan) -> str | None:
    """Return the IRI of the register that a mapping describes, or None if the mapping is not a register."""
    for rule in mapping.rules:
        if rule.predicate.expression == ConstantTerm(IN_REGISTER) and isinstance(rule.object.expression, ConstantTerm):
            return rule.object.expression.value
    return None


def describe_repeated_things(rows_by_thing: Mapping[str, Sequence[int]]) -> list[str]:
    """Return a note for each of the first things that are in several rows, given the numbers of their rows."""
    repeated = [(thing, rows) for thing, rows in rows_by_thing.items() if len(rows) > 1]
    notes = [
        f"the ID of {thing} is repeated, in the rows {', '.join(map(str, rows[:_MAX_LISTED_THINGS]))}"
        for thing, rows in repeated[:_MAX_LISTED_THINGS]
    ]
    return notes if len(notes) == len(repeated) else [*notes, f"{len(repeated):,} IDs are repeated in all"]


@dataclass(frozen=True, slots=True)
class Register:
    """The triples that a register's mapping gives. Terms are in the syntax of N-Triples.

    Attributes:
        facts_by_thing: The objects of each predicate of each thing, in the order of the rows.
        ownership: The triples that list the register's properties and classes.
    """

    mapping: MappingPlan
    term: str
    facts_by_thing: dict[str, dict[str, list[str]]]
    ownership: tuple[Quad, ...]

    @classmethod
    def from_quads(cls, mapping: MappingPlan, quads: Iterable[Quad]) -> Register:
        """Group the quads of a mapping for which `find_register_iri` has a result."""
        facts_by_thing: defaultdict[str, dict[str, list[str]]] = defaultdict(dict)
        ownership = []
        for quad in dict.fromkeys(quads):
            if quad[1][1:-1] in (REGISTER_PROPERTY, REGISTER_CLASS):
                ownership.append(quad)
            else:
                facts_by_thing[quad[0]].setdefault(quad[1], []).append(quad[2])
        return cls(mapping, f"<{find_register_iri(mapping)}>", dict(facts_by_thing), tuple(ownership))

    def describe_conflicts(self) -> str:
        """Return a message if rows with the same ID give their thing different values, or else an empty string."""
        rule_counts = Counter(
            (subject, predicate)
            for subject, predicate, _ in {(rule.subject, rule.predicate, rule.object) for rule in self.mapping.rules}
        )
        max_values: defaultdict[str, int] = defaultdict(int)
        for (_, predicate), count in rule_counts.items():
            if isinstance(predicate.expression, ConstantTerm) and predicate.expression.value != _RDF_TYPE:
                term = f"<{predicate.expression.value}>"
                max_values[term] = max(max_values[term], count)
        conflicts = {
            thing: f"{self.shorten(thing)} has {_get_local_name(predicate)} "
            + " and ".join(repr(self.shorten(value)) for value in values[:3])
            for thing, facts in self.facts_by_thing.items()
            for predicate, values in reversed(facts.items())
            if len(values) > max_values.get(predicate, len(values))
        }
        if not conflicts:
            return ""
        return (
            f"{len(conflicts):,} of the IDs are in several rows with different values: "
            f"{'; '.join(list(conflicts.values())[:_MAX_LISTED_THINGS])}. "
            "Correct the rows, or name the things after other columns"
        )

    def describe_empty_properties(self) -> str:
        """Return a message if no thing has some property, as after a JSON member was renamed, or an empty string."""
        used = {predicate for facts in self.facts_by_thing.values() for predicate in facts}
        names = [_get_local_name(predicate) for predicate in self._list_properties() if predicate not in used]
        return f"no thing has a value for {', '.join(names)}: check the mapping's columns" if names else ""

    def shorten(self, term: str) -> str:
        """Return the start of a literal's text, or an IRI without the mapping's base."""
        if term.startswith("<"):
            return unquote(term[1:-1].removeprefix(self.mapping.base_iri))
        text = term[1 : term.rindex('"')].replace('\\"', '"')
        return text if len(text) <= _MAX_CELL_CHARS else f"{text[: _MAX_CELL_CHARS - 3]}..."

    def list_things(self, things: Sequence[str]) -> str:
        """Return the short names of the first few of `things`, for a message."""
        names = ", ".join(map(self.shorten, things[:_MAX_LISTED_THINGS]))
        return names if len(things) <= _MAX_LISTED_THINGS else f"{names}, ..."

    def build_table(self) -> list[tuple[str, ...]]:
        """Return a row of headings, and a row of short texts for each of the first things."""
        things = list(self.facts_by_thing.items())[:_MAX_TABLE_THINGS]
        predicates = dict.fromkeys(predicate for _, facts in things for predicate in facts)
        columns = [predicate for predicate in predicates if predicate[1:-1] not in (IN_REGISTER, _RDF_TYPE)]
        return [
            ("thing", *map(_get_local_name, columns)),
            *(
                (self.shorten(thing), *(", ".join(map(self.shorten, facts.get(column, ()))) for column in columns))
                for thing, facts in things
            ),
        ]

    def build_members_query(self, graph: str | None = None) -> str:
        """Return a query for each `?thing` of this register, or of another with one of its properties.

        `?register` is that register.
        """
        properties = " ".join(self._list_properties())
        pattern = (
            f"{{ ?thing <{IN_REGISTER}> {self.term} BIND({self.term} AS ?register) }} UNION "
            f"{{ {{ SELECT DISTINCT ?register {{ VALUES ?property {{ {properties} }} "
            f"?register <{REGISTER_PROPERTY}> ?property FILTER(?register != {self.term}) }} }} "
            f"?thing <{IN_REGISTER}> ?register }}"
        )
        return f"SELECT DISTINCT ?thing ?register {'' if graph is None else f'FROM <{graph}> '}{{ {pattern} }}"

    def build_view_query(self) -> str:
        """Return a query that lists the things with their labels and geometries."""
        return (
            f"PREFIX rdfs: <{RDFS}>\nPREFIX geo: <{GEOSPARQL}>\n"
            f"SELECT ?thing ?label ?place {{\n  ?thing <{IN_REGISTER}> {self.term}\n"
            "  OPTIONAL { ?thing rdfs:label ?label }\n  OPTIONAL { ?thing geo:asWKT ?place }\n}"
        )

    def build_updates(self, graph: str | None = None, max_chars: int = MAX_UPDATE_CHARS) -> Iterator[str]:
        """Yield the requests that replace the register in the default graph or in `graph`.

        Each request replaces whole things, with about `max_chars` of triples. The last also removes the things that
        the file no longer has. Until then, the register owns both its old and its new properties.
        """
        ownership = "".join(f"{' '.join(quad)} .\n" for quad in self.ownership)
        batches = list(self._split_statements(max_chars))
        for statements in batches:
            patterns = [self._match_owned_facts(f"VALUES ?thing {{ {' '.join(statements)} }}")]
            if statements is batches[-1]:
                patterns += self._match_outdated_facts()
            # The broker evaluates a request much faster if only its first operation has a WHERE clause.
            delete = f"DELETE {{ ?thing ?property ?value }} WHERE {{ {{ {' } UNION { '.join(patterns)} }} }}"
            triples = f"{{\n{ownership}{''.join(statements.values())}}}"
            if graph is None:
                yield f"{delete} ;\nINSERT DATA {triples}"
            else:
                yield f"WITH <{graph}> {delete} ;\nINSERT DATA {{ GRAPH <{graph}> {triples} }}"

    def _split_statements(self, max_chars: int) -> Iterator[dict[str, str]]:
        """Yield batches that have the triples of each thing as one statement."""
        statements: dict[str, str] = {}
        size = 0
        for thing, facts in self.facts_by_thing.items():
            if size >= max_chars:
                yield statements
                statements = {}
                size = 0
            pairs = " ; ".join(f"{predicate} {', '.join(values)}" for predicate, values in facts.items())
            statements[thing] = f"{thing} {pairs} .\n"
            size += len(statements[thing])
        yield statements

    def _match_owned_facts(self, things_pattern: str) -> str:
        """Return a pattern for the facts of each `?thing` that the old or the new version of the register owns."""
        conditions = (
            f"?property IN ({', '.join(self._list_properties())})",
            f"(?property = <{IN_REGISTER}> && sameTerm(?value, {self.term}))",
            f"(?property = <{_RDF_TYPE}> && EXISTS {{ {self.term} <{REGISTER_CLASS}> ?value }})",
            f"EXISTS {{ {self.term} <{REGISTER_PROPERTY}> ?property }}",
        )
        return f"{things_pattern} ?thing ?property ?value FILTER({' || '.join(conditions)})"

    def _match_outdated_facts(self) -> list[str]:
        """Return patterns for the things that the file lacks, and for the list of owned properties and classes."""
        present = f"VALUES ?thing {{ {' '.join(self.facts_by_thing)} }}"
        return [
            self._match_owned_facts(f"?thing <{IN_REGISTER}> {self.term} MINUS {{ {present} }}"),
            f"VALUES (?thing ?property) {{ ({self.term} <{REGISTER_PROPERTY}>) ({self.term} <{REGISTER_CLASS}>) }} "
            "?thing ?property ?value",
        ]

    def _list_properties(self) -> list[str]:
        return [quad[2] for quad in self.ownership if quad[1][1:-1] == REGISTER_PROPERTY]


def _get_local_name(term: str) -> str:
    return unquote(term[1:-1].replace("#", "/").rpartition("/")[2])
