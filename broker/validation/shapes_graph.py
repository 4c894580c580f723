"""The triples of the shapes files, with checked access to their values and lists."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import closing
from hashlib import blake2b
from pathlib import Path

from pyoxigraph import BlankNode, Literal, NamedNode, Quad, RdfFormat

from triplewire.broker.errors import InvalidSetting, RequestError
from triplewire.broker.model import Term
from triplewire.broker.rdf_files import RdfFile, RdfFileOpener, UnreadableFile, detect_format
from triplewire.broker.rdf_files.local_contexts import LocalContexts
from triplewire.broker.rdf_files.parse_errors import describe_parse_error
from triplewire.broker.rdf_files.parsing import open_parser
from triplewire.broker.rdf_files.plain_json import JSON_LD_FORMATS, is_plain_json
from triplewire.broker.update.canonical import canonicalize_quads
from triplewire.broker.values.namespaces import SHACL, STANDARD_PREFIXES, XSD

from .reachability import find_reachable
from .vocabulary import FIRST, NIL, REST, SUBCLASS_OF, TYPE, sh

SHAPES_SETTING = "validation.shapes"
_NAMESPACE_AND_NAME_PATTERN = re.compile(r"(.*[/#:])([\w.-]+)")
_BARE_DATATYPES = frozenset(NamedNode(XSD + name) for name in ("integer", "decimal", "double", "float", "boolean"))


class MalformedValue(Exception):
    """A value in a shape is not what its property requires. The message says what is expected."""


class ShapesGraph:
    """The union of the shapes files. Nodes and values keep the order of the files, so that every start sees the same.

    `setting` is the one that lists the files, for errors.

    Attributes:
        document_iris: The IRIs of the files themselves.

    Raises:
        InvalidSetting: A file cannot be read, or is not RDF.
    """

    def __init__(self, files: Iterable[str], max_depth: int, setting: str = SHAPES_SETTING) -> None:
        self._setting = setting
        self._properties: dict[Term, dict[NamedNode, list[Term]]] = {}
        self._references: dict[Term, list[tuple[Term, NamedNode]]] = {}
        self._files: dict[Term, str] = {}
        self._digests: dict[Term, str] = {}
        self._documents_hash = blake2b()
        self.document_iris: set[str | None] = set()
        self._prefixes = {iri: name for name, iri in {**STANDARD_PREFIXES, "sh": SHACL}.items()}
        triples = {quad.triple: file for file in dict.fromkeys(files) for quad in self._parse_file(file, max_depth)}
        for (subject, predicate, object_), file in triples.items():
            assert isinstance(predicate, NamedNode)
            self._properties.setdefault(subject, {}).setdefault(predicate, []).append(object_)
            self._references.setdefault(object_, []).append((subject, predicate))
            self._files[subject] = file

    def _parse_file(self, name: str, max_depth: int) -> list[Quad]:
        try:
            with closing(RdfFileOpener()) as opener:
                contexts = LocalContexts(opener, {}, "download it, and link to that file instead")
                files = opener.open_path(Path(name))
                return [quad for file in files for quad in self._parse_document(file, contexts, max_depth)]
        except (OSError, UnreadableFile, ValueError, MemoryError) as error:
            raise InvalidSetting(self._setting, f"cannot read {name}: {describe_parse_error(error)}") from error

    def _parse_document(self, file: RdfFile, contexts: LocalContexts, max_depth: int) -> list[Quad]:
        format_ = detect_format(file) or RdfFormat.TURTLE
        with (contexts.inline(file) if format_ in JSON_LD_FORMATS else file).open() as source:
            data = source.read()
        self.document_iris.add(file.base_iri)
        self._documents_hash.update(repr((format_.name, file.base_iri, len(data))).encode() + data)
        try:
            # The base is that of `triplewire load`, in case the file is also loaded as data.
            with open_parser(data, format_, file.base_iri, max_depth) as parser:
                quads = list(parser)
        except (SyntaxError, RequestError) as error:
            reason = describe_parse_error(error)
            raise InvalidSetting(self._setting, f"cannot read {file.name} as {format_.name}: {reason}") from error
        if not quads and is_plain_json(data, format_):
            raise InvalidSetting(self._setting, f"{file.name} has no RDF, because no @context maps its names to IRIs")
        self._prefixes = {iri: name for name, iri in parser.prefixes.items()} | self._prefixes
        return quads

    @property
    def documents_digest(self) -> str:
        """A digest of the documents as they were parsed, including any JSON-LD contexts that they link to."""
        return self._documents_hash.hexdigest()

    @property
    def subjects(self) -> Iterable[Term]:
        """All nodes that have a property."""
        return self._properties.keys()

    def get_properties(self, node: Term) -> Mapping[NamedNode, Sequence[Term]]:
        """Return the values of a node, by property."""
        return self._properties.get(node, {})

    def get_values(self, node: Term, predicate: NamedNode) -> Sequence[Term]:
        """Return the values of one property of a node."""
        return self.get_properties(node).get(predicate, ())

    def get_value(self, node: Term, predicate: NamedNode) -> Term | None:
        """Return the only value of a property, or None. Raise `MalformedValue` if there are several."""
        values = self.get_values(node, predicate)
        if len(values) > 1:
            raise MalformedValue(f"expected one value of {self.format_term(predicate)}, not {len(values)}")
        return values[0] if values else None

    def find_subjects(self, predicate: NamedNode, value: Term) -> list[Term]:
        """Return the nodes that have a value for a property."""
        return [subject for subject, link in self._references.get(value, ()) if link == predicate]

    def find_instances(self, *classes: NamedNode) -> set[Term]:
        """Return the instances of some classes and of their subclasses."""
        roots: Iterable[Term] = classes
        subclasses = find_reachable(roots, lambda node: self.find_subjects(SUBCLASS_OF, node))
        return {instance for subclass in subclasses for instance in self.find_subjects(TYPE, subclass)}

    def read_list(self, head: Term) -> list[Term]:
        """Return the members of an RDF list. Raise `MalformedValue` if it is incomplete or has a cycle."""
        members: dict[Term, Term] = {}
        cell = head
        while cell != NIL:
            first, rest = self.get_value(cell, FIRST), self.get_value(cell, REST)
            if first is None or rest is None or cell in members:
                raise MalformedValue("expected a list that ends, such as ( ex:a ex:b )")
            members[cell] = first
            cell = rest
        return list(members.values())

    def to_stored_term(self, term: Term) -> Term:
        """Return a term as the dataset has it: a literal in canonical form, or a blank node with a stable label.

        The label is a digest of the node's properties, so it survives a restart and changes of other shapes.
        """
        if isinstance(term, BlankNode):
            return BlankNode(f"s{self._compute_digest(term)}")
        return canonicalize_quads([Quad(TYPE, TYPE, term)])[0].object

    def _compute_digest(self, root: BlankNode) -> str:
        """Hash a blank node after the blank nodes below it. A reference that closes a cycle counts as empty."""
        digests = self._digests
        pending: list[tuple[Term, bool]] = [(root, False)]
        while pending:
            node, has_digests_below = pending.pop()
            pairs = [(name, value) for name, values in self.get_properties(node).items() for value in values]
            if has_digests_below:
                lines = sorted(f"{name} {digests.get(value, value)}" for name, value in pairs)
                digests[node] = blake2b("\n".join(lines).encode(), digest_size=12).hexdigest()
            elif node not in digests:
                digests[node] = ""
                pending.append((node, True))
                pending += [(value, False) for _, value in pairs if isinstance(value, BlankNode)]
        return digests[root]

    def format_term(self, term: Term) -> str:
        """Format a term for a message, with the prefixes of the files."""
        if isinstance(term, BlankNode):
            return "[]"
        if isinstance(term, Literal) and term.datatype in _BARE_DATATYPES:
            return term.value
        if isinstance(term, Literal) and term.language is None and str(term).endswith(">"):
            return f"{Literal(term.value)}^^{self.format_term(term.datatype)}"
        parts = _NAMESPACE_AND_NAME_PATTERN.fullmatch(term.value) if isinstance(term, NamedNode) else None
        return f"{self._prefixes[parts[1]]}:{parts[2]}" if parts and parts[1] in self._prefixes else str(term)

    def locate(self, node: Term) -> str:
        """Name the file of a node, and the node itself or else the nearest node with an IRI that contains it."""
        owner = node
        visited = {node}
        while isinstance(owner, BlankNode) and (references := self._references.get(owner)):
            owner = references[0][0]
            if owner in visited:
                break
            visited.add(owner)
        name = self.format_term(owner)
        if owner != node:
            paths = [path for path in self.get_values(node, sh("path")) if isinstance(path, NamedNode)]
            name = f"the shape for {self.format_term(paths[0])} in {name}" if paths else f"a shape in {name}"
        return f"{self._files[node]}, {name}" if node in self._files else name
