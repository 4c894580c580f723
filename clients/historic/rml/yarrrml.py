"""YARRRML (https://w3id.org/yarrrml/spec/) as the triples of the RML that it stands for, which are then read as any other.

A mapping with several sources or subjects is a triples map for each of them.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass
from itertools import product
from typing import Any, Final
from urllib.parse import quote

import yaml
from pyoxigraph import BlankNode, Literal, NamedNode

from triplewire.broker.sparql.prologue import WELL_KNOWN_PREFIXES
from triplewire.clients.historic.errors import MappingError, Problem, Problems
from triplewire.clients.historic.lexical import SCHEME
from triplewire.clients.historic.short_mapping.names import PREFIXES, whole_iri
from triplewire.clients.historic.short_mapping.table import Table, listed

from .vocabulary import CSVW, RML, UNSUPPORTED, Term

Triple = tuple[Term, NamedNode, Term]

SUFFIXES: Final = frozenset((".yml", ".yaml", ".yarrrml"))
_TYPE: Final = f"{PREFIXES['rdf']}type"
_REFERENCE: Final = re.compile(r"\$\(((?:\\.|[^\\)])*)\)")
_FORMULATIONS: Final = {"csv": "CSV", "jsonpath": "JSONPath", "xpath": "XPath"}
_TERM_TYPES: Final = {"iri": "IRI", "literal": "Literal", "blank": "BlankNode"}
_MAPPINGS: Final = ("mappings", "mapping", "m")
_SUBJECTS: Final = ("subjects", "subject", "s")
_PAIRS: Final = ("predicateobjects", "predicateobject", "po")
_PREDICATES: Final = ("predicates", "predicate", "p")
_OBJECTS: Final = ("objects", "object", "o")
_GRAPHS: Final = ("graphs", "graph", "g")
_FUNCTION: Final = ("function", "fn", "f")
_PARAMETERS: Final = ("parameters", "pms")


@dataclass(frozen=True, slots=True)
class _Map:
    """A triples map: a mapping with one of its sources and one of its subjects."""

    node: NamedNode
    source: dict[str, Any]
    subject: str


def triples_of(text: str, place: str, base_iri: str) -> list[Triple]:
    """The RML of a document.

    Raises:
        MappingError: it is no YAML, or something in it is no YARRRML or not supported: all that is, at once.
    """
    try:
        # Texts only: a language is `no`, and not false.
        said = yaml.load(text, yaml.BaseLoader)  # noqa: S506  # it makes nothing but texts, lists and dicts
    except yaml.YAMLError as error:
        raise MappingError(f"{place}: no YAML: {' '.join(str(error).split())[:300]}") from error
    if not isinstance(said, dict):
        raise MappingError(f"{place}: no YARRRML: there must be mappings")
    problems = Problems(place)
    document = _Document(Table(said, "", problems), problems, base_iri)
    document.read()
    problems.raise_if_any()
    return document.triples


class _Document:
    """Writes triples while it reads."""

    def __init__(self, table: Table, problems: Problems, base_iri: str) -> None:
        self.triples: list[Triple] = []
        self._table = table
        self._problems = problems
        self._name_base = base_iri
        self._base = table.text("base") or base_iri
        own = table.table("prefixes")
        self._prefixes = {**WELL_KNOWN_PREFIXES, **PREFIXES, **{name: own.text(name) for name in own.names()}}
        named = table.value("sources")
        self._sources = named if isinstance(named, dict) else {}
        self._maps: dict[str, list[_Map]] = {}

    def read(self) -> None:
        """All mappings."""
        mappings = self._at(_one(self._table, _MAPPINGS) or {}, "mappings")
        tables = {name: mappings.table(name) for name in mappings.names()}
        for name, table in tables.items():
            self._maps[name] = table.read("sources", lambda: self._maps_of(name, table), [])  # noqa: B023
        for name, table in tables.items():
            for one in self._maps[name]:
                self._write(one, table)
            table.value("authors")
            table.end()
        self._table.value("authors")
        self._table.end()

    def _maps_of(self, name: str, table: Table) -> list[_Map]:
        subjects = listed(_one(table, _SUBJECTS))
        if not subjects or not all(isinstance(subject, str) and subject for subject in subjects):
            raise Problem(
                "the mapping needs subjects that are texts: blank nodes need one, too, and functions can't be called"
            )
        found = self._sources_of(_one(table, ("sources", "source")))
        if not found:
            raise Problem("the mapping has none")
        pairs = enumerate(product(found, subjects), start=1)
        start = f"{self._name_base}{quote(name, safe='')}"
        return [
            _Map(NamedNode(start if number == 1 else f"{start}-{number}"), source, subject)
            for number, (source, subject) in pairs
        ]

    def _sources_of(self, value: Any) -> list[dict[str, Any]]:
        """Each by its keys, whether it was described here, above, or in short: `[data.json~jsonpath, $.rows]`."""
        if isinstance(value, dict):
            return [value]
        if isinstance(value, str):
            if "~" in value:
                return [_in_full(value)]
            if value not in self._sources:
                raise Problem(f"{value!r} is none of {', '.join(self._sources) or 'them, as there are none'}")
            named = self._sources[value]
            return [named if isinstance(named, dict) else _in_full(*listed(named)[:2])]
        found = listed(value)
        if len(found) == 2 and all(isinstance(one, str) for one in found) and _is_iterator(found[1]):
            return [_in_full(*found)]
        return [source for one in found for source in self._sources_of(one)]

    def _write(self, map_: _Map, table: Table) -> None:
        self._refuse(table)
        self._say(map_.node, "logicalSource", self._source(self._at(map_.source, table.at("sources"))))
        graphs = self._iris(_texts(table, _GRAPHS))
        subject: dict[str, Term] = table.read("subjects", lambda: self._term(map_.subject, is_iri=True), {})
        self._say(map_.node, "subjectMap", self._node(**subject, graphMap=graphs))
        if self._base != self._name_base:
            self._say(map_.node, "baseIRI", Literal(self._base))
        for number, value in enumerate(listed(_one(table, _PAIRS)), start=1):
            path = f"{table.at('predicateobjects')}[{number}]"
            pair = self._at(value if isinstance(value, dict) else _spelled_out(value), path)
            found = pair.read("", lambda: self._pair(map_, pair), None)  # noqa: B023
            if found is not None:
                self._say(map_.node, "predicateObjectMap", found)
            pair.end()

    def _source(self, said: Table) -> BlankNode:
        formulation = said.text("referenceFormulation")
        dialect = {
            f"csvw:{name}": Literal(text) for name in ("delimiter", "encoding") if (text := said.text(name))
        }
        access: Term = Literal(said.text("access"))
        if dialect:
            access = self._node(**{"csvw:url": access, "csvw:dialect": self._node(**dialect)})
        more = {name: Literal(text) for name in ("iterator", "query") if (text := said.text(name))}
        said.value("type")
        said.end()
        known = _FORMULATIONS.get(formulation.lower(), formulation)
        return self._node(source=access, referenceFormulation=NamedNode(RML + quote(known)), **more)

    def _pair(self, map_: _Map, pair: Table) -> BlankNode:
        self._refuse(pair)
        predicates = _texts(pair, _PREDICATES)
        is_type = any(text in ("a", "rdf:type", _TYPE) for text in predicates)
        verbs = self._iris("rdf:type" if text == "a" else text for text in predicates)
        objects = []
        for value in listed(_one(pair, _OBJECTS)):
            objects += self._objects(map_, self._at(_described(value), pair.at("objects")), is_type=is_type)
        return self._node(predicateMap=verbs, objectMap=objects, graphMap=self._iris(_texts(pair, _GRAPHS)))

    def _iris(self, texts: Iterable[str]) -> list[BlankNode]:
        return [self._node(**self._term(text, is_iri=True)) for text in texts]

    def _objects(self, map_: _Map, said: Table, *, is_type: bool) -> list[BlankNode]:
        if "mapping" in said:
            found = self._joined(map_, said)
            said.end()
            return found
        self._refuse(said)
        value = _one(said, ("value", "v"))
        if not isinstance(value, str):
            raise Problem("an object needs a value that is a text")
        datatype, language = said.text("datatype"), said.text("language")
        type_ = said.text("type", "iri" if is_type else "literal")
        said.end()
        term = self._term(value, is_iri=type_ == "iri")
        more: dict[str, Any] = {"termType": NamedNode(RML + _TERM_TYPES.get(type_, quote(type_)))}
        if datatype:
            more["datatypeMap"] = self._node(**self._term(datatype, is_iri=True))
        if language:
            more["languageMap"] = self._node(**self._term(language, is_iri=False))
        return [self._node(**term, **more)]

    def _joined(self, map_: _Map, said: Table) -> list[BlankNode]:
        """The subjects of another mapping, of the rows that agree; without a condition of the same row."""
        name = said.text("mapping")
        if name not in self._maps:
            raise Problem(f"there is no mapping {name!r}")
        conditions = []
        for value in listed(_one(said, ("condition", "conditions"))):
            condition = self._at(value if isinstance(value, dict) else {}, said.at("condition"))
            if _one(condition, _FUNCTION) not in ("equal", "idlab-fn:equal"):
                raise Problem("the condition of a mapping must be the function equal: others can't be called")
            conditions.append(self._condition(listed(_one(condition, _PARAMETERS))))
            condition.end()
        others = self._maps[name]
        if not conditions:
            others = [other for other in others if other.source == map_.source] or others
        return [self._node(parentTriplesMap=other.node, joinCondition=conditions) for other in others]

    def _condition(self, parameters: list[Any]) -> BlankNode:
        """`[str1, $(id)], [str2, $(other)]`; a third says whose the value is, the subject's or the object's."""
        if len(parameters) != 2 or not all(
            isinstance(one, list) and len(one) in (2, 3) for one in parameters
        ):
            raise Problem("equal has two parameters, as [str1, $(id)]")
        first, second = parameters
        if [*first, "s"][2] in _OBJECTS or [*second, "o"][2] in _SUBJECTS:
            first, second = second, first
        child, parent = (self._node(**self._term(one[1], is_iri=False)) for one in (first, second))
        return self._node(childMap=child, parentMap=parent)

    def _term(self, text: str, *, is_iri: bool) -> dict[str, Term]:
        """What a template says: a reference, a template of RML, or a constant."""
        prefix, colon, _ = text.partition(":")
        if colon and re.fullmatch(r"[\w.-]*", prefix) and (is_iri or prefix in self._prefixes):
            text = whole_iri(text, self._prefixes)
        pieces = [re.sub(r"\\(.)", r"\1", piece) for piece in _REFERENCE.split(text)]
        if len(pieces) == 1:
            return {"constant": self._iri(pieces[0]) if is_iri else Literal(pieces[0])}
        if len(pieces) == 3 and not pieces[0] and not pieces[2]:
            return {"reference": Literal(pieces[1])}
        escaped = [re.sub(r"([{}\\])", r"\\\1", piece) for piece in pieces]
        parts = [f"{{{piece}}}" if number % 2 else piece for number, piece in enumerate(escaped)]
        return {"template": Literal("".join(parts))}

    def _iri(self, text: str) -> NamedNode:
        try:
            return NamedNode(text if re.match(SCHEME, text) else self._base + text)
        except ValueError as error:
            raise Problem(f"{text!r} is no IRI") from error

    def _refuse(self, table: Table) -> None:
        """What calls functions."""
        for name in (*_FUNCTION, "condition", "conditions"):
            if name in table:
                table.problem(name, f"is not supported: {UNSUPPORTED['functionValue']}")

    def _at(self, values: dict[str, Any], path: str) -> Table:
        return Table(values, path, self._problems)

    def _node(self, **said: Term | list[BlankNode]) -> BlankNode:
        node = BlankNode()
        for word, terms in said.items():
            for term in terms if isinstance(terms, list) else [terms]:
                self._say(node, word, term)
        return node

    def _say(self, subject: Term, word: str, value: Term) -> None:
        iri = CSVW + word.removeprefix("csvw:") if word.startswith("csvw:") else RML + word
        self.triples.append((subject, NamedNode(iri), value))


def _one(table: Table, names: tuple[str, ...]) -> Any:
    """What stands at one of the spellings of a key."""
    found = [value for name in names if (value := table.value(name)) is not None]
    if len(found) > 1:
        table.problem(names[0], f"stands {len(found)} times, in other spellings")
    return found[0] if found else None


def _texts(table: Table, names: tuple[str, ...]) -> list[str]:
    found = listed(_one(table, names))
    if not all(isinstance(text, str) for text in found):
        raise Problem(f"{names[0]} must be texts")
    return found


def _is_iterator(text: str) -> bool:
    return text.startswith(("$", "/"))


def _in_full(access: str = "", iterator: str = "") -> dict[str, Any]:
    """A source in short, `data.json~jsonpath`, by its keys."""
    path, _, formulation = str(access).rpartition("~")
    return {"access": path, "referenceFormulation": formulation, "iterator": str(iterator)}


def _spelled_out(value: Any) -> dict[str, Any]:
    """`[foaf:name, $(name), en~lang]`: several predicates or objects are lists."""
    if not isinstance(value, list) or len(value) not in (2, 3):
        return {}
    predicates, objects, *more = value
    return {"predicates": predicates, "objects": [[one, *more] for one in listed(objects)]}


def _described(value: Any) -> dict[str, Any]:
    """`[$(age), xsd:integer]`, `[$(name), en~lang]` and `$(friend)~iri` by their keys."""
    if isinstance(value, dict):
        return value
    text, *more = listed(value) or [""]
    if isinstance(text, dict):
        return text
    found = {"value": text}
    for name in _TERM_TYPES:
        if isinstance(text, str) and text.endswith(f"~{name}"):
            found = {"value": text.removesuffix(f"~{name}"), "type": name}
    for one in more:
        is_language = str(one).endswith("~lang")
        found["language" if is_language else "datatype"] = str(one).removesuffix("~lang")
    return found
