"""Shapes: SPARQL texts without their constants, which serve as cache keys.

One regular expression splits a text into its constants (strings, numbers, IRIs and comments) and the rest, at a tenth of the
lexer's cost. Work that depends only on the rest is then cached by shape.

The regular expression knows no grammar, and can be wrong: in `?t<NOW()&&?n>0` it sees an IRI, and in `"5"^^ <iri>` it takes a
datatype for a constant. So each new shape is checked once against the lexer. A text whose shape fails the check has no shape,
and callers take their general path with the original text.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from functools import lru_cache
from operator import itemgetter
from typing import NamedTuple

from .lexer import IRI, NAMES, STRINGS, tokens
from .prologue import DECLARATIONS, Prologue
from .tree import RDF_TYPE

# Longer texts are rarely sent again, and caches must stay small.
MAX_SHAPED_CHARS = 4096
_DECLARATIONS = re.compile(DECLARATIONS)
# The leading character class lets Python skip ahead quickly; each alternative then looks back at the character it found.
# A number counts only where nothing else can be meant: after a space, a comma or a bracket, and before the like.
_CONSTANT = re.compile(
    r"""(["'<#^\-.0-9](?:"""
    + "|".join(f"(?<={quote})(?:{STRINGS[quote * 3][1:]}|{STRINGS[quote][1:]})" for quote in "\"'")
    + r"""|(?<=["']).*"""  # an unterminated string takes the rest, so that nothing is scanned twice
    rf"|(?<=<){IRI[1:]}"
    r"|(?<=\#)[^\r\n]*"
    rf"|(?<=\^)\^{IRI}"
    r"|(?:(?<=[ \t\r\n,(][0-9])[0-9]*(?:\.[0-9]+)?|(?<=[ \t\r\n,(]\.)[0-9]+|(?<=[ \t\r\n,(]-)(?:[0-9]*\.)?[0-9]+)"
    r"(?:[eE][+-]?[0-9]+)?(?=[ \t\r\n,;)}\]]|\.[ \t\r\n}])))",
    re.DOTALL,
)
_KIND_BY_FIRST_CHARACTER = {
    "'": '"',
    **dict.fromkeys("0123456789.", "0"),
    **{first: first for first in '"<#-'},
}
_EXAMPLE_BY_KIND = {'"': '""', "<": "<urn:x>", "0": "0", "-": "-0", "#": " "}
_first_character = itemgetter(0)


class Shape(NamedTuple):
    """A SPARQL text without its constants. The leading declarations are preserved.

    `skeleton` is the rest of the text, with a NUL for each constant. `constant_kinds` has one item for each:
    `"`, `<`, `0`, `-` (a negative number) or `#`. A datatype is not a constant: its item is its own text, `^^<iri>`.
    """

    declarations: str
    skeleton: str
    constant_kinds: tuple[str, ...]

    @classmethod
    def without_constants(cls, text: str) -> Shape:
        """Make a shape that treats the whole text as fixed, so that no other text shares the shape."""
        return cls(text, "", ())

    def fill(self, constants: Iterable[str]) -> str:
        """Build the text of this shape with the given constants, one for each of `constant_kinds`."""
        fragments = iter(self.skeleton.split("\0"))
        parts = [self.declarations, next(fragments)]
        for constant, part in zip(constants, fragments, strict=True):
            parts += (constant, part)
        return "".join(parts)

    def example(self) -> str:
        """Build a text of this shape, which can be parsed in place of all others."""
        return self.fill(_EXAMPLE_BY_KIND.get(kind, kind) for kind in self.constant_kinds)

    def constant_spans(self) -> Iterator[tuple[int, int, int]]:
        """Yield the start, the end and the number of each constant in the example."""
        start = len(self.declarations)
        for number, (part, kind) in enumerate(
            zip(self.skeleton.split("\0"), self.constant_kinds, strict=False)
        ):
            start += len(part)
            end = start + len(_EXAMPLE_BY_KIND.get(kind, kind))
            yield start, end, number
            start = end

    def slots(self) -> dict[int, int]:
        """Map the offset of each IRI, string and number in the example to the constant's number."""
        return {
            start: number
            for start, _, number in self.constant_spans()
            if self.constant_kinds[number][0] not in "#^"
        }


def split_shape(text: str, prologue: Prologue | None = None) -> tuple[Shape, tuple[str, ...]] | None:
    """Split a text into its shape and its constants. Return None if it is long or not fully recognized.

    With the shared `prologue` of default prefixes, prefixed names are written in full first, and so become constants.
    """
    split = split_unchecked(text)
    if split is not None and prologue is not None and ":" in split[0].skeleton:
        draft, constants = split
        skeleton = _expand_names(draft.skeleton, draft.declarations, prologue)
        if skeleton is None:
            return None
        split = split_unchecked(Shape(draft.declarations, skeleton, draft.constant_kinds).fill(constants))
    return split if split is not None and _agrees_with_lexer(split[0]) else None


def split_unchecked(text: str) -> tuple[Shape, tuple[str, ...]] | None:
    """Split a text like `split_shape`, without the check against the lexer. The result is fit for cost estimates only."""
    return _split_constants(text) if len(text) <= MAX_SHAPED_CHARS else None


@lru_cache(maxsize=256)  # the guard and the planner ask for the same text
def _split_constants(text: str) -> tuple[Shape, tuple[str, ...]] | None:
    declarations_match = _DECLARATIONS.match(text)
    assert declarations_match is not None, "the pattern matches the empty string"
    parts = _CONSTANT.split(text[declarations_match.end() :])
    constants = tuple(parts[1::2])
    skeleton = "\0".join(parts[::2])
    # An escape in a prefixed name can hide a quote or a `#`.
    if "\\" in skeleton or skeleton.count("\0") != len(constants):
        return None
    if constants and not parts[-1] and constants[-1][0] in "\"'":
        return None  # an unterminated string; no valid text ends with a string
    kinds = tuple(map(_KIND_BY_FIRST_CHARACTER.get, map(_first_character, constants), constants))
    return Shape(declarations_match.group(), skeleton, kinds), constants


@lru_cache(maxsize=2048)
def _agrees_with_lexer(candidate: Shape) -> bool:
    """Check that each constant is a whole token, and that none is a datatype or part of a declaration."""
    ends = {
        start: end
        for start, end, number in candidate.constant_spans()
        if candidate.constant_kinds[number] != "#"
    }
    example = candidate.example()
    previous = ""
    expected_end = None
    for token in tokens(example, len(candidate.declarations)):
        if token.is_word("BASE", "PREFIX", "VERSION"):
            return False
        if token.start in ends:
            if previous == "^^":
                return False
            expected_end = ends.pop(token.start)
            if token.text in {"-", "^^"}:  # the constant goes on in the next token
                previous = ""
                continue
        if expected_end not in {None, token.end}:
            return False
        previous, expected_end = token.text, None
    return not ends


@lru_cache(maxsize=1024)
def _expand_names(skeleton: str, declarations: str, defaults: Prologue) -> str | None:
    """Write prefixed names in full. Return None if the text becomes too long to have a shape."""
    prologue = _prologue_after(declarations, defaults)

    def expand(match: re.Match[str]) -> str:
        iri = prologue.expand(match.group()) if match.lastgroup == "pname" else None
        # rdf:type stays, so that the analysis knows it in every query of the shape.
        return match.group() if iri is None or iri == RDF_TYPE else iri

    expanded = NAMES.sub(expand, skeleton)
    return expanded if len(expanded) <= MAX_SHAPED_CHARS else None


@lru_cache(maxsize=256)
def _prologue_after(declarations: str, defaults: Prologue) -> Prologue:
    prologue = defaults.copy()
    prologue.read(declarations)
    return prologue
