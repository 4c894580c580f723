"""Translates YARRRML (https://w3id.org/yarrrml/spec/) to RML triples, which are then parsed like any RML document.

A mapping with several sources or subjects gives one triples map for each combination.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass
from functools import partial
from itertools import product
from typing import Any, Final
from urllib.parse import quote

import yaml
from pyoxigraph import BlankNode, Literal, NamedNode

from triplewire.broker.sparql.prologue import WELL_KNOWN_PREFIXES
from triplewire.clients.historic.errors import MappingError, MappingProblem, MappingProblemCollector
from triplewire.clients.historic.lexical import SCHEME_PATTERN
from triplewire.clients.historic.short_mapping.names import DEFAULT_PREFIXES, expand_prefixed_name
from triplewire.clients.historic.short_mapping.table import ConfigTable, as_list

from .vocabulary import CSVW, RML, UNSUPPORTED_PROPERTIES, RmlTerm

RmlTriple = tuple[RmlTerm, NamedNode, RmlTerm]

YARRRML_SUFFIXES: Final = frozenset((".yml", ".yaml", ".yarrrml"))
_RDF_TYPE: Final = f"{DEFAULT_PREFIXES['rdf']}type"
_LANGUAGE_STRING_DATATYPES: Final = ("rdf:langString", f"{DEFAULT_PREFIXES['rdf']}langString")
_FIELD_REFERENCE_PATTERN: Final = re.compile(r"\$\(((?:\\.|[^\\)])*)\)")
_RML_FORMULATION_BY_YARRRML_NAME: Final = {"csv": "CSV", "jsonpath": "JSONPath", "xpath": "XPath"}
_RML_TERM_TYPE_BY_YARRRML_NAME: Final = {"iri": "IRI", "literal": "Literal", "blank": "BlankNode"}
_MAPPINGS_KEY_ALIASES: Final = ("mappings", "mapping", "m")
_SOURCE_KEY_ALIASES: Final = ("sources", "source")
_SUBJECT_KEY_ALIASES: Final = ("subjects", "subject", "s")
_PREDICATE_OBJECT_KEY_ALIASES: Final = ("predicateobjects", "predicateobject", "po")
_PREDICATE_KEY_ALIASES: Final = ("predicates", "predicate", "p")
_OBJECT_KEY_ALIASES: Final = ("objects", "object", "o")
_GRAPH_KEY_ALIASES: Final = ("graphs", "graph", "g")
_FUNCTION_KEY_ALIASES: Final = ("function", "fn", "f")
_PARAMETER_KEY_ALIASES: Final = ("parameters", "pms")
_MAPPING_KEYS: Final = (
    *_SOURCE_KEY_ALIASES,
    *_SUBJECT_KEY_ALIASES,
    *_PREDICATE_OBJECT_KEY_ALIASES,
    *_GRAPH_KEY_ALIASES,
    "authors",
)
_PAIR_KEYS: Final = (*_PREDICATE_KEY_ALIASES, *_OBJECT_KEY_ALIASES, *_GRAPH_KEY_ALIASES)


@dataclass(frozen=True, slots=True)
class _YarrrmlTriplesMap:
    """One triples map: a YARRRML mapping with one of its sources and one of its subjects."""

    iri: NamedNode
    source: dict[str, Any]
    subject: str


def yarrrml_to_triples(text: str, file_name: str, base_iri: str) -> list[RmlTriple]:
    """Translate a YARRRML document to RML triples.

    Raises:
        MappingError: The text is not YAML, or is invalid or unsupported YARRRML. The error lists all problems.
    """
    try:
        # Load all scalars as strings, so that the language `no` does not become False.
        content = yaml.load(text, yaml.BaseLoader)  # noqa: S506 - BaseLoader creates only strings, lists and dicts
    except yaml.YAMLError as error:
        raise MappingError(f"{file_name}: invalid YAML: {' '.join(str(error).split())[:300]}") from error
    if not isinstance(content, dict):
        raise MappingError(f"{file_name}: invalid YARRRML: there must be mappings")
    problems = MappingProblemCollector(file_name)
    translator = _YarrrmlTranslator(ConfigTable(content, "", problems), problems, base_iri)
    translator.translate()
    problems.raise_if_any()
    return translator.triples


class _YarrrmlTranslator:
    """Reads a YARRRML document and collects the equivalent RML triples."""

    def __init__(
        self, yaml_document: ConfigTable, problems: MappingProblemCollector, triples_map_base_iri: str
    ) -> None:
        self.triples: list[RmlTriple] = []
        self._yaml_document = yaml_document
        self._problems = problems
        self._triples_map_base_iri = triples_map_base_iri
        self._base_iri = yaml_document.get_string("base") or triples_map_base_iri
        declared_prefixes = yaml_document.get_table("prefixes")
        self._prefixes = {
            **WELL_KNOWN_PREFIXES,
            **DEFAULT_PREFIXES,
            **{name: declared_prefixes.get_string(name) for name in declared_prefixes.list_keys_and_mark_valid()},
        }
        named_sources = yaml_document.get("sources")
        self._named_sources = named_sources if isinstance(named_sources, dict) else {}
        self._triples_maps_by_name: dict[str, list[_YarrrmlTriplesMap]] = {}

    def translate(self) -> None:
        """Translate all mappings of the document into `triples`."""
        mappings = self._wrap_as_config_table(
            _get_aliased_value(self._yaml_document, _MAPPINGS_KEY_ALIASES) or {}, "mappings"
        )
        tables = {name: mappings.get_table(name) for name in mappings.list_keys_and_mark_valid()}
        for name, table in tables.items():
            _mark_keys_valid(table, _MAPPING_KEYS)
            self._reject_functions(table)
            self._triples_maps_by_name[name] = self._expand_triples_maps(name, table)
        for name, table in tables.items():
            for triples_map in self._triples_maps_by_name[name]:
                table.parse_or_record_problem("", partial(self._emit_triples_map, triples_map, table), None)
            table.reject_unknown_keys()
        self._yaml_document.get("authors")
        self._yaml_document.reject_unknown_keys()

    def _expand_triples_maps(self, name: str, table: ConfigTable) -> list[_YarrrmlTriplesMap]:
        subjects: list[str] = table.parse_or_record_problem("subjects", partial(_parse_subjects, table), [])
        sources: list[dict[str, Any]] = table.parse_or_record_problem(
            "sources", partial(self._parse_mapping_sources, table), []
        )
        pairs = enumerate(product(sources, subjects), start=1)
        base_name = f"{self._triples_map_base_iri}{quote(name, safe='')}"
        return [
            _YarrrmlTriplesMap(NamedNode(base_name if number == 1 else f"{base_name}-{number}"), source, subject)
            for number, (source, subject) in pairs
        ]

    def _parse_mapping_sources(self, table: ConfigTable) -> list[dict[str, Any]]:
        sources = self._parse_sources(_get_aliased_value(table, _SOURCE_KEY_ALIASES))
        if not sources:
            raise MappingProblem("the mapping has no source")
        return sources

    def _parse_sources(self, value: Any) -> list[dict[str, Any]]:
        """Return sources as dictionaries, whether inline, named, or written as `[data.json~jsonpath, $.rows]`."""
        if isinstance(value, dict):
            return [value]
        if isinstance(value, str):
            if "~" in value:
                return [_expand_source_shorthand(value)]
            if value not in self._named_sources:
                raise MappingProblem(
                    f"{value!r} is not one of {', '.join(self._named_sources) or 'the named sources: there are none'}"
                )
            definition = self._named_sources[value]
            return [definition if isinstance(definition, dict) else _expand_source_shorthand(*as_list(definition)[:2])]
        entries = as_list(value)
        if (
            len(entries) == 2
            and all(isinstance(entry, str) for entry in entries)
            and _looks_like_jsonpath_or_xpath(entries[1])
        ):
            return [_expand_source_shorthand(*entries)]
        return [source for entry in entries for source in self._parse_sources(entry)]

    def _emit_triples_map(self, triples_map: _YarrrmlTriplesMap, table: ConfigTable) -> None:
        self._emit_triple(
            triples_map.iri,
            "logicalSource",
            self._emit_logical_source(self._wrap_as_config_table(triples_map.source, table.full_key_path("sources"))),
        )
        graphs = self._emit_iri_term_maps(_get_aliased_strings(table, _GRAPH_KEY_ALIASES))
        subject: dict[str, RmlTerm] = table.parse_or_record_problem(
            "subjects", lambda: self._translate_template(triples_map.subject, is_iri=True), {}
        )
        self._emit_triple(triples_map.iri, "subjectMap", self._emit_blank_node(**subject, graphMap=graphs))
        if self._base_iri != self._triples_map_base_iri:
            self._emit_triple(triples_map.iri, "baseIRI", Literal(self._base_iri))
        for number, value in enumerate(as_list(_get_aliased_value(table, _PREDICATE_OBJECT_KEY_ALIASES)), start=1):
            path = f"{table.full_key_path('predicateobjects')}[{number}]"
            pair_table = self._wrap_as_config_table(
                value if isinstance(value, dict) else _expand_predicate_object_shorthand(value), path
            )
            _mark_keys_valid(pair_table, _PAIR_KEYS)
            pair_node = pair_table.parse_or_record_problem(
                "", partial(self._emit_predicate_object_map, triples_map, pair_table), None
            )
            if pair_node is not None:
                self._emit_triple(triples_map.iri, "predicateObjectMap", pair_node)
            pair_table.reject_unknown_keys()

    def _emit_logical_source(self, table: ConfigTable) -> BlankNode:
        formulation = table.get_string("referenceFormulation")
        dialect = {
            f"csvw:{name}": Literal(text) for name in ("delimiter", "encoding") if (text := table.get_string(name))
        }
        access: RmlTerm = Literal(table.get_string("access"))
        if dialect:
            access = self._emit_blank_node(**{"csvw:url": access, "csvw:dialect": self._emit_blank_node(**dialect)})
        optional_properties = {
            name: Literal(text) for name in ("iterator", "query") if (text := table.get_string(name))
        }
        table.get("type")
        table.reject_unknown_keys()
        rml_formulation = _RML_FORMULATION_BY_YARRRML_NAME.get(formulation.lower(), formulation)
        return self._emit_blank_node(
            source=access, referenceFormulation=NamedNode(RML + quote(rml_formulation)), **optional_properties
        )

    def _emit_predicate_object_map(self, triples_map: _YarrrmlTriplesMap, table: ConfigTable) -> BlankNode:
        self._reject_functions(table)
        predicates = _get_aliased_strings(table, _PREDICATE_KEY_ALIASES)
        is_type = any(text in ("a", "rdf:type", _RDF_TYPE) for text in predicates)
        predicate_maps = self._emit_iri_term_maps("rdf:type" if text == "a" else text for text in predicates)
        objects = []
        for value in as_list(_get_aliased_value(table, _OBJECT_KEY_ALIASES)):
            objects += self._emit_object_maps(
                triples_map,
                self._wrap_as_config_table(_expand_object_shorthand(value), table.full_key_path("objects")),
                is_type=is_type,
            )
        return self._emit_blank_node(
            predicateMap=predicate_maps,
            objectMap=objects,
            graphMap=self._emit_iri_term_maps(_get_aliased_strings(table, _GRAPH_KEY_ALIASES)),
        )

    def _emit_iri_term_maps(self, texts: Iterable[str]) -> list[BlankNode]:
        return [self._emit_blank_node(**self._translate_template(text, is_iri=True)) for text in texts]

    def _emit_object_maps(
        self, triples_map: _YarrrmlTriplesMap, table: ConfigTable, *, is_type: bool
    ) -> list[BlankNode]:
        if "mapping" in table:
            object_maps = self._emit_referencing_object_maps(triples_map, table)
            table.reject_unknown_keys()
            return object_maps
        self._reject_functions(table)
        value = _get_aliased_value(table, ("value", "v"))
        if not isinstance(value, str):
            raise MappingProblem("an object needs a value that is a string")
        datatype = table.get_string("datatype")
        language = table.get_string("language")
        type_ = table.get_string("type", "iri" if is_type else "literal")
        table.reject_unknown_keys()
        term = self._translate_template(value, is_iri=type_ == "iri")
        extra_properties: dict[str, Any] = {
            "termType": NamedNode(RML + _RML_TERM_TYPE_BY_YARRRML_NAME.get(type_, quote(type_)))
        }
        if datatype and not (language and datatype in _LANGUAGE_STRING_DATATYPES):
            extra_properties["datatypeMap"] = self._emit_blank_node(**self._translate_template(datatype, is_iri=True))
        if language:
            extra_properties["languageMap"] = self._emit_blank_node(**self._translate_template(language, is_iri=False))
        return [self._emit_blank_node(**term, **extra_properties)]

    def _emit_referencing_object_maps(self, triples_map: _YarrrmlTriplesMap, table: ConfigTable) -> list[BlankNode]:
        """Emit the RML object maps for a YARRRML object that refers to the subjects of another mapping.

        The subjects come from the rows that meet the join condition or, without a condition, from the same row.
        """
        name = table.get_string("mapping")
        if name not in self._triples_maps_by_name:
            raise MappingProblem(f"there is no mapping {name!r}")
        conditions = []
        for value in as_list(_get_aliased_value(table, ("condition", "conditions"))):
            condition = self._wrap_as_config_table(
                value if isinstance(value, dict) else {}, table.full_key_path("condition")
            )
            if _get_aliased_value(condition, _FUNCTION_KEY_ALIASES) not in ("equal", "idlab-fn:equal"):
                raise MappingProblem("the condition of a mapping must be the function equal: others can't be called")
            conditions.append(self._emit_join_condition(as_list(_get_aliased_value(condition, _PARAMETER_KEY_ALIASES))))
            condition.reject_unknown_keys()
        parents = self._triples_maps_by_name[name]
        if not conditions:
            parents = [parent for parent in parents if parent.source == triples_map.source] or parents
        return [self._emit_blank_node(parentTriplesMap=parent.iri, joinCondition=conditions) for parent in parents]

    def _emit_join_condition(self, parameters: list[Any]) -> BlankNode:
        """Emit the join condition for `[str1, $(id)], [str2, $(other)]`.

        A third element names the side: subject or object. By default, `str1` is the subject's side.
        """
        if len(parameters) != 2 or not all(
            isinstance(parameter, list) and len(parameter) in (2, 3) for parameter in parameters
        ):
            raise MappingProblem("the function equal needs two parameters, such as [str1, $(id)]")
        first, second = parameters
        first_side = _find_parameter_side(first)
        second_side = _find_parameter_side(second)
        if first_side is not None and first_side == second_side:
            raise MappingProblem("both parameters of equal read the same source, so nothing is joined")
        is_reversed_by_name = first_side is second_side is None and (first[0], second[0]) == ("str2", "str1")
        if first_side == "o" or second_side == "s" or is_reversed_by_name:
            first, second = second, first
        child, parent = (
            self._emit_blank_node(**self._translate_template(parameter[1], is_iri=False))
            for parameter in (first, second)
        )
        return self._emit_blank_node(childMap=child, parentMap=parent)

    def _translate_template(self, text: str, *, is_iri: bool) -> dict[str, RmlTerm]:
        """Translate a YARRRML template to an RML reference, template or constant."""
        prefix, colon, _ = text.partition(":")
        if colon and re.fullmatch(r"[\w.-]*", prefix) and (is_iri or prefix in self._prefixes):
            text = expand_prefixed_name(text, self._prefixes)
        pieces = [re.sub(r"\\(.)", r"\1", piece) for piece in _FIELD_REFERENCE_PATTERN.split(text)]
        if len(pieces) == 1:
            return {"constant": self._resolve_iri(pieces[0]) if is_iri else Literal(pieces[0])}
        if len(pieces) == 3 and not pieces[0] and not pieces[2]:
            return {"reference": Literal(pieces[1])}
        escaped = [re.sub(r"([{}\\])", r"\\\1", piece) for piece in pieces]
        parts = [f"{{{piece}}}" if number % 2 else piece for number, piece in enumerate(escaped)]
        return {"template": Literal("".join(parts))}

    def _resolve_iri(self, text: str) -> NamedNode:
        try:
            return NamedNode(text if re.match(SCHEME_PATTERN, text) else self._base_iri + text)
        except ValueError as error:
            raise MappingProblem(f"{text!r} is not an IRI") from error

    def _reject_functions(self, table: ConfigTable) -> None:
        """Record a problem for each key that would call a function."""
        for name in (*_FUNCTION_KEY_ALIASES, "condition", "conditions"):
            if name in table:
                table.add_validation_problem(name, f"is not supported: {UNSUPPORTED_PROPERTIES['functionValue']}")

    def _wrap_as_config_table(self, values: dict[str, Any], path: str) -> ConfigTable:
        return ConfigTable(values, path, self._problems)

    def _emit_blank_node(self, **properties: RmlTerm | list[BlankNode]) -> BlankNode:
        node = BlankNode()
        for name, terms in properties.items():
            for term in terms if isinstance(terms, list) else [terms]:
                self._emit_triple(node, name, term)
        return node

    def _emit_triple(self, subject: RmlTerm, name: str, value: RmlTerm) -> None:
        iri = CSVW + name.removeprefix("csvw:") if name.startswith("csvw:") else RML + name
        self.triples.append((subject, NamedNode(iri), value))


def _mark_keys_valid(table: ConfigTable, names: tuple[str, ...]) -> None:
    """Exempt keys from `reject_unknown_keys`, even if a problem with another key keeps them from being read."""
    for name in names:
        table.get(name)


def _parse_subjects(table: ConfigTable) -> list[str]:
    subjects = as_list(_get_aliased_value(table, _SUBJECT_KEY_ALIASES))
    if not subjects or not all(isinstance(subject, str) and subject for subject in subjects):
        raise MappingProblem(
            "the mapping needs subjects that are strings, also for blank nodes; functions can't be called"
        )
    return subjects


def _get_aliased_value(table: ConfigTable, names: tuple[str, ...]) -> Any:
    """Return the value of a key that has several spellings, and record a problem if more than one is used."""
    values = [value for name in names if (value := table.get(name)) is not None]
    if len(values) > 1:
        table.add_validation_problem(names[0], f"occurs {len(values)} times, in different spellings")
    return values[0] if values else None


def _get_aliased_strings(table: ConfigTable, names: tuple[str, ...]) -> list[str]:
    values = as_list(_get_aliased_value(table, names))
    if not all(isinstance(text, str) for text in values):
        raise MappingProblem(f"{names[0]} must be strings")
    return values


def _find_parameter_side(parameter: list[Any]) -> str | None:
    """Return `s` or `o` for the side that a parameter of `equal` reads, or None if it names no side or no field."""
    _, value, *side = parameter
    if not isinstance(value, str):
        raise MappingProblem("the parameters of equal must be strings: functions can't be called")
    if not side or not _FIELD_REFERENCE_PATTERN.search(value):
        return None
    return "o" if side[0] in _OBJECT_KEY_ALIASES else "s"


def _looks_like_jsonpath_or_xpath(text: str) -> bool:
    return text.startswith(("$", "/"))


def _expand_source_shorthand(access: str = "", iterator: str = "") -> dict[str, Any]:
    """Expand a source in the short form `data.json~jsonpath` to a dictionary."""
    path, _, formulation = str(access).rpartition("~")
    return {"access": path, "referenceFormulation": formulation, "iterator": str(iterator)}


def _expand_predicate_object_shorthand(value: Any) -> dict[str, Any]:
    """Expand `[foaf:name, $(name), en~lang]` to a dictionary. The predicate and the object may be lists."""
    if not isinstance(value, list) or len(value) not in (2, 3):
        return {}
    predicates, objects, *qualifiers = value
    return {"predicates": predicates, "objects": [[object_, *qualifiers] for object_ in as_list(objects)]}


def _expand_object_shorthand(value: Any) -> dict[str, Any]:
    """Expand `[$(age), xsd:integer]`, `[$(name), en~lang]` or `$(friend)~iri` to a dictionary."""
    if isinstance(value, dict):
        return value
    text, *qualifiers = as_list(value) or [""]
    if isinstance(text, dict):
        return text
    expanded = {"value": text}
    for name in _RML_TERM_TYPE_BY_YARRRML_NAME:
        if isinstance(text, str) and text.endswith(f"~{name}"):
            expanded = {"value": text.removesuffix(f"~{name}"), "type": name}
    for qualifier in qualifiers:
        is_language = str(qualifier).endswith("~lang")
        expanded["language" if is_language else "datatype"] = str(qualifier).removesuffix("~lang")
    return expanded
