"""Shapes: SPARQL texts without their constants, which serve as cache keys.

One regular expression splits a text into its constants (strings, numbers, IRIs and comments) and the rest, at a tenth
of the lexer's cost. Work that depends only on the rest is then cached by shape.

The regular expression knows no grammar, and can be wrong: in `?t<NOW()&&?n>0` it sees an IRI, and in `"5"^^ <iri>` it
takes a datatype for a constant. So each new shape is checked once against the lexer. A text whose shape fails the check
has no shape, and callers take their general path with the original text.
"""

from __future__ import annotations

import re
from collections.abc import Container, Iterable, Iterator, Sequence
from functools import lru_cache
from operator import itemgetter
from typing import NamedTuple

from triplewire.broker.errors import RequestError

from .language_tags import list_compared_tags, lowercase_tag
from .lexer import IRI_REGEX, PREFIXED_NAME_SEARCH_PATTERN, STRING_REGEX_BY_QUOTES, tokens
from .parser import parse_query
from .prologue import LEADING_DECLARATIONS_REGEX, Prologue
from .tree import RDF_TYPE

# Longer texts are rarely sent again, and caches must stay small.
MAX_CACHEABLE_TEXT_CHARS = 4096
_LEADING_DECLARATIONS_PATTERN = re.compile(LEADING_DECLARATIONS_REGEX)
# The leading character class lets Python skip ahead quickly; each alternative then looks back at the character it
# found. A number counts only where nothing else can be meant: after a space, a comma or a bracket, and before the like.
_CONSTANT_TERM_PATTERN = re.compile(
    r"""(["'<#^\-.0-9](?:"""
    + "|".join(
        f"(?<={quote})(?:{STRING_REGEX_BY_QUOTES[quote * 3][1:]}|{STRING_REGEX_BY_QUOTES[quote][1:]})"
        for quote in "\"'"
    )
    + r"""|(?<=["']).*"""  # an unterminated string takes the rest, so that nothing is scanned twice
    rf"|(?<=<){IRI_REGEX[1:]}"
    r"|(?<=\#)[^\r\n]*"
    rf"|(?<=\^)\^{IRI_REGEX}"
    r"|(?:(?<=[ \t\r\n,(][0-9])[0-9]*(?:\.[0-9]+)?|(?<=[ \t\r\n,(]\.)[0-9]+|(?<=[ \t\r\n,(]-)(?:[0-9]*\.)?[0-9]+)"
    r"(?:[eE][+-]?[0-9]+)?(?=[ \t\r\n,;)}\]]|\.[ \t\r\n}])))",
    re.DOTALL,
)
_CONSTANT_KIND_BY_FIRST_CHARACTER = {
    "'": '"',
    **dict.fromkeys("0123456789.", "0"),
    **{first: first for first in '"<#-'},
}
_EXAMPLE_CONSTANT_BY_KIND = {'"': '""', "<": "<urn:x>", "0": "0", "-": "-0", "#": " "}
_LANG_CALL_PATTERN = re.compile(r"\bLANG\b", re.IGNORECASE)
_first_character = itemgetter(0)


class SparqlTextShape(NamedTuple):
    """A SPARQL text without its constants. The leading declarations are preserved.

    `text_without_constants` is the rest of the text, with a NUL for each constant. `constant_kinds` has one item for
    each: `"`, `<`, `0`, `-` (a negative number) or `#`. A datatype is not a constant: its item is its own text,
    `^^<iri>`.
    """

    prologue_text: str
    text_without_constants: str
    constant_kinds: tuple[str, ...]

    @classmethod
    def from_fixed_text(cls, text: str) -> SparqlTextShape:
        """Wrap a whole SPARQL text without extracting any constants, so that it equals only the identical text."""
        return cls(text, "", ())

    def fill_in_constants(self, constants: Iterable[str]) -> str:
        """Rebuild a complete SPARQL text by putting `constants` into the gaps, one for each of `constant_kinds`."""
        fragments = iter(self.text_without_constants.split("\0"))
        parts = [self.prologue_text, next(fragments)]
        for constant, part in zip(constants, fragments, strict=True):
            parts += (constant, part)
        return "".join(parts)

    def keep_constants(self, constants: Sequence[str], kept: Container[str]) -> tuple[SparqlTextShape, tuple[str, ...]]:
        """Return the shape in which those `constants` that are in `kept` are fixed text, and the other constants."""
        gaps = [constant if constant in kept else "\0" for constant in constants]
        text = self._replace(prologue_text="").fill_in_constants(gaps)
        indexes = [index for index, constant in enumerate(constants) if constant not in kept]
        shape = SparqlTextShape(self.prologue_text, text, tuple(self.constant_kinds[index] for index in indexes))
        return shape, tuple(constants[index] for index in indexes)

    def build_example_text(self) -> str:
        """Build a SPARQL text with dummy constants, to parse in place of all texts that differ only in constants."""
        return self.fill_in_constants(_EXAMPLE_CONSTANT_BY_KIND.get(kind, kind) for kind in self.constant_kinds)

    def constant_spans(self) -> Iterator[tuple[int, int, int]]:
        """Yield the start offset, end offset and index of each constant in the text from `build_example_text`."""
        start = len(self.prologue_text)
        for number, (part, kind) in enumerate(
            zip(self.text_without_constants.split("\0"), self.constant_kinds, strict=False)
        ):
            start += len(part)
            end = start + len(_EXAMPLE_CONSTANT_BY_KIND.get(kind, kind))
            yield start, end, number
            start = end

    def constant_indexes_by_offset(self) -> dict[int, int]:
        """Map the offset of each IRI, string and number in the text from `build_example_text` to its index."""
        return {
            start: number for start, _, number in self.constant_spans() if self.constant_kinds[number][0] not in "#^"
        }


def split_into_shape_and_constants(
    text: str, prologue: Prologue | None = None
) -> tuple[SparqlTextShape, tuple[str, ...]] | None:
    """Split a SPARQL text into its constants and the rest, its shape, which can serve as a cache key.

    Return None if the text is long or not fully recognized.

    With the shared `prologue` of default prefixes, prefixed names are written in full first, and so become constants.
    """
    split = split_without_lexer_check(text)
    if split is not None and prologue is not None and ":" in split[0].text_without_constants:
        draft, constants = split
        skeleton = _expand_prefixed_names(draft.text_without_constants, draft.prologue_text, prologue)
        if skeleton is None:
            return None
        split = split_without_lexer_check(
            SparqlTextShape(draft.prologue_text, skeleton, draft.constant_kinds).fill_in_constants(constants)
        )
    if split is None or not constants_match_lexer_tokens(split[0]):
        return None
    shape, constants = split
    if tag_indexes := _find_tag_indexes(shape):
        constants = tuple(lowercase_tag(text) if index in tag_indexes else text for index, text in enumerate(constants))
    return shape, constants


@lru_cache(maxsize=2048)
def _find_tag_indexes(shape: SparqlTextShape) -> frozenset[int | None]:
    """Return the indexes of the constants that a query compares with LANG (see `language_tags`)."""
    if not _LANG_CALL_PATTERN.search(shape.text_without_constants):
        return frozenset()
    try:
        query = parse_query(shape.build_example_text(), None, shape.constant_indexes_by_offset()).syntax_tree
    except RequestError:  # an update's WHERE clause comes here again, as a query
        return frozenset()
    return frozenset(term.constant.placeholder_index for term in list_compared_tags(query))


def split_without_lexer_check(text: str) -> tuple[SparqlTextShape, tuple[str, ...]] | None:
    """Split a SPARQL text into its constants and the rest by a regular expression alone, which can be wrong.

    The result is fit for cost estimates only. Otherwise use `split_into_shape_and_constants`.
    """
    return _split_constants(text) if len(text) <= MAX_CACHEABLE_TEXT_CHARS else None


def read_leading_declarations(text: str) -> str:
    """Return the declarations at the start of a SPARQL text, with the space and the comments around them."""
    match = _LEADING_DECLARATIONS_PATTERN.match(text)
    assert match is not None, "the pattern matches the empty string"
    return match.group()


@lru_cache(maxsize=256)  # the guard and the planner ask for the same text
def _split_constants(text: str) -> tuple[SparqlTextShape, tuple[str, ...]] | None:
    declarations = read_leading_declarations(text)
    parts = _CONSTANT_TERM_PATTERN.split(text[len(declarations) :])
    constants = tuple(parts[1::2])
    skeleton = "\0".join(parts[::2])
    # An escape in a prefixed name can hide a quote or a `#`.
    if "\\" in skeleton or skeleton.count("\0") != len(constants):
        return None
    if constants and not parts[-1] and constants[-1][0] in "\"'":
        return None  # an unterminated string; no valid text ends with a string
    kinds = tuple(map(_CONSTANT_KIND_BY_FIRST_CHARACTER.get, map(_first_character, constants), constants))
    return SparqlTextShape(declarations, skeleton, kinds), constants


@lru_cache(maxsize=2048)
def constants_match_lexer_tokens(candidate: SparqlTextShape) -> bool:
    """Check that each constant cut out of a SPARQL text is a whole token, and no datatype or declaration."""
    ends = {start: end for start, end, number in candidate.constant_spans() if candidate.constant_kinds[number] != "#"}
    example = candidate.build_example_text()
    previous = ""
    expected_end = None
    for token in tokens(example, len(candidate.prologue_text)):
        if token.is_keyword("BASE", "PREFIX", "VERSION"):
            return False
        if token.start_offset in ends:
            if previous == "^^":
                return False
            expected_end = ends.pop(token.start_offset)
            if token.text in {"-", "^^"}:  # the constant goes on in the next token
                previous = ""
                continue
        if expected_end not in {None, token.end_offset}:
            return False
        previous = token.text
        expected_end = None
    return not ends


@lru_cache(maxsize=1024)
def _expand_prefixed_names(skeleton: str, declarations: str, defaults: Prologue) -> str | None:
    """Replace the prefixed names in a SPARQL text with full IRIs. Return None if it becomes too long to cache."""
    prologue = get_prologue_after_declarations(declarations, defaults)

    def expand(match: re.Match[str]) -> str:
        iri = prologue.expand_prefixed_name(match.group()) if match.lastgroup == "pname" else None
        # rdf:type stays, so that the analysis knows it in every query of the shape.
        return match.group() if iri is None or iri == RDF_TYPE else iri

    expanded = PREFIXED_NAME_SEARCH_PATTERN.sub(expand, skeleton)
    return expanded if len(expanded) <= MAX_CACHEABLE_TEXT_CHARS else None


@lru_cache(maxsize=256)
def get_prologue_after_declarations(declarations: str, defaults: Prologue) -> Prologue:
    """Return the shared prologue that results from `defaults` and a text's leading declarations."""
    prologue = defaults.copy()
    prologue.apply_declarations(declarations)
    return prologue
