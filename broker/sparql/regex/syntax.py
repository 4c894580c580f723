r"""The translation of a pattern from XPath's syntax into Rust's.

Every construct that XPath defines keeps its meaning, except for `\w`. Rust's additions, such as `\b`, `(?i)` and
`[[:alpha:]]`, are accepted as well. To match a pattern in Oxigraph, join its tokens and pass the original flags.
"""

from __future__ import annotations

import re
from enum import Enum, auto
from typing import NamedTuple

from .blocks import find_block_ranges

_FLAGS = "imsxq"
MAX_PATTERN_CHARS = 100_000
_MAX_NESTING = 250  # as in Rust

# NameStartChar and NameChar of XML 1.0, fifth edition.
_NAME_START = (
    r":A-Z_a-z\xC0-\xD6\xD8-\xF6\xF8-\x{2FF}\x{370}-\x{37D}\x{37F}-\x{1FFF}\x{200C}\x{200D}\x{2070}-\x{218F}"
    r"\x{2C00}-\x{2FEF}\x{3001}-\x{D7FF}\x{F900}-\x{FDCF}\x{FDF0}-\x{FFFD}\x{10000}-\x{EFFFF}"
)
_MEMBERS_BY_ESCAPE = {
    "s": r"\t\n\r\x20",
    "i": _NAME_START,
    "c": _NAME_START + r"\-.0-9\xB7\x{300}-\x{36F}\x{203F}\x{2040}",
}
_CHARACTERS_BY_ESCAPE = dict(zip("afnrtv", "\a\f\n\r\t\v", strict=True))
_COUNTS_BY_QUANTIFIER = {"?": (0, 1), "*": (0, None), "+": (1, None)}

_XPATH_SPACE_PATTERN = re.compile(r"[ \t\r\n]*")
_SPACE_AND_COMMENTS_PATTERN = re.compile(r"(?:\s|#[^\n]*)*")
_COUNTS_PATTERN = re.compile(r"\s*([0-9]{1,10})\s*(?:(,)\s*(?:([0-9]{1,10})\s*)?)?\}")
_GROUP_NAME_PATTERN = re.compile(r"P?<([^\W\d][\w.\[\]]*)>")
_INLINE_FLAGS_PATTERN = re.compile(r"([imsxuUR]*)(?:-([imsxuUR]+))?([:)])")
_ASSERTION_PATTERN = re.compile(r"\\(?:b\{(?:start|end)(?:-half)?\}|[AzbB<>])")
_CODE_POINT_PATTERN = re.compile(r"x([0-9A-Fa-f]{2})|u([0-9A-Fa-f]{4})|U([0-9A-Fa-f]{8})|[xuU]\{([0-9A-Fa-f]+)\}")
_PROPERTY_PATTERN = re.compile(r"([pP])(?:\{([^{}]+)\}|([A-Za-z]))")
_POSIX_CLASS = r"\[:\^?(?:alnum|alpha|ascii|blank|cntrl|digit|graph|lower|print|punct|space|upper|word|xdigit):\]"
_POSIX_CLASS_PATTERN = re.compile(_POSIX_CLASS)
_SUBTRACTION_PATTERN = re.compile(rf"-(?!{_POSIX_CLASS})\[(?=(?>\\.|[^\]\\])++\]\])", re.DOTALL)
_RANGE_HYPHEN_PATTERN = re.compile(r"-(?=[^\]-]|-\])")
# In XPath `&&` and `~~` are ordinary characters. They are Rust's operators only next to a class.
_SET_OPERATOR_PATTERN = re.compile(r"--|(?:&&|~~)(?=\s*(?:\[|\\[pPdDsSwW]))|(?<=[^\\]\])(?:&&|~~)")


class PatternError(ValueError):
    """The pattern or its flags are invalid. The message gives the reason."""


class UnsupportedPatternError(PatternError):
    """The pattern is valid in XPath, but cannot be matched in linear time and bounded memory."""


class FlagError(PatternError):
    """One of the flags is unknown."""


class LookaroundError(PatternError):
    """The pattern has a lookahead or a lookbehind, which XPath does not define."""


class Kind(Enum):
    """The kind of a token."""

    CHARACTER = auto()  # anything that matches one character
    ASSERTION = auto()
    CAPTURE = auto()
    GROUP = auto()
    GROUP_END = auto()
    ALTERNATIVE = auto()
    REPEAT = auto()
    FLAGS = auto()


class Token(NamedTuple):
    """A part of a pattern.

    Attributes:
        kind: What the part is.
        text: The part in Rust's syntax.
        flags: The flags that apply to it, inline ones included. `u` means that Unicode is switched off.
        literal: The character, if the part stands for a single one.
        counts: The minimum and the maximum count of a repeat.
    """

    kind: Kind
    text: str
    flags: frozenset[str]
    literal: str = ""
    counts: tuple[int, int | None] = (1, 1)


def read_tokens(expression: str, flags: str) -> list[Token]:
    """Split a pattern into tokens. The names of Unicode properties are not checked.

    Raises:
        PatternError: The pattern or the flags are invalid or unsupported.
    """
    if unknown := set(flags) - set(_FLAGS):
        raise FlagError(f"{min(unknown)!r} is not a flag; use only i, m, s, x and q")
    if len(expression) > MAX_PATTERN_CHARS:
        raise UnsupportedPatternError(f"it is longer than {MAX_PATTERN_CHARS:,} characters")
    if "q" in flags:
        active = frozenset(flags)
        return [Token(Kind.CHARACTER, _escape(character), active, character) for character in expression]
    return _Reader(expression, flags).read_all()


def _escape(character: str) -> str:
    return character if character.isalnum() else f"\\x{{{ord(character):X}}}"


class _Reader:
    """A reader of one pattern. Among its flags, `X` is XPath's flag `x`, and `x` is Rust's inline `(?x)`."""

    def __init__(self, expression: str, flags: str) -> None:
        self._text = expression
        self._position = 0
        self._flags = frozenset(flags.replace("x", "X"))
        self._outer_flags: list[frozenset[str]] = []  # one item for each open group
        self._group_names: set[str] = set()

    def read_all(self) -> list[Token]:
        tokens: list[Token] = []
        self._skip_space()
        while self._position < len(self._text):
            token = self._read_token()
            can_repeat = tokens and tokens[-1].kind in {Kind.CHARACTER, Kind.ASSERTION, Kind.GROUP_END, Kind.REPEAT}
            if token.kind is Kind.REPEAT and not can_repeat:
                raise self._error(f"{token.text} has nothing to repeat")
            tokens.append(token)
            self._skip_space()
        if self._outer_flags:
            raise PatternError("a ( is not closed")
        return tokens

    def _error(self, reason: str) -> PatternError:
        return PatternError(f"{reason}, at character {self._position}")

    def _take(self, text: str) -> bool:
        is_next = self._text.startswith(text, self._position)
        self._position += len(text) if is_next else 0
        return is_next

    def _take_match(self, pattern: re.Pattern[str]) -> re.Match[str] | None:
        if match := pattern.match(self._text, self._position):
            self._position = match.end()
        return match

    def _take_character(self, reason_at_end: str) -> str:
        if self._position == len(self._text):
            raise PatternError(reason_at_end)
        self._position += 1
        return self._text[self._position - 1]

    def _skip_space(self, *, in_class: bool = False) -> None:
        if "x" in self._flags:
            self._take_match(_SPACE_AND_COMMENTS_PATTERN)
        elif "X" in self._flags and not in_class:
            self._take_match(_XPATH_SPACE_PATTERN)

    def _read_token(self) -> Token:
        if assertion := self._take_match(_ASSERTION_PATTERN):
            return Token(Kind.ASSERTION, assertion[0], self._flags)
        character = self._take_character("")
        match character:
            case "^" | "$":
                return Token(Kind.ASSERTION, character, self._flags)
            case "|":
                return Token(Kind.ALTERNATIVE, character, self._flags)
            case "(":
                return self._read_group_start()
            case ")":
                if not self._outer_flags:
                    raise self._error("a ) has no (")
                self._flags = self._outer_flags.pop()
                return Token(Kind.GROUP_END, character, self._flags)
            case "?" | "*" | "+" | "{":
                return self._read_repeat(character)
            case ".":
                return Token(Kind.CHARACTER, "(?s:.)" if "s" in self._flags else r"[^\n\r]", self._flags)
            case "[":
                return Token(Kind.CHARACTER, self._read_class(len(self._outer_flags)), self._flags)
        return self._read_character(character)

    def _read_group_start(self) -> Token:
        if len(self._outer_flags) >= _MAX_NESTING:
            raise UnsupportedPatternError("its groups are nested too deeply")
        self._outer_flags.append(self._flags)
        self._skip_space()
        if not self._take("?"):
            return Token(Kind.CAPTURE, "(", self._flags)
        if name := self._take_match(_GROUP_NAME_PATTERN):
            if name[1] in self._group_names:
                raise self._error(f"two groups are named {name[1]}")
            self._group_names.add(name[1])
            return Token(Kind.CAPTURE, "(", self._flags)
        self._skip_space()
        change = self._take_match(_INLINE_FLAGS_PATTERN)
        if self._text.startswith(("=", "!", "<=", "<!"), self._position) and change is None:
            raise LookaroundError(f"there is no lookahead or lookbehind, at character {self._position}")
        if change is None or change[0] == ")":
            raise self._error("(? starts neither a group nor flags")
        added, removed = set(change[1]), set(change[2] or "")
        if "x" in removed:
            removed.add("X")
        self._flags = self._flags - removed - (added & {"u"}) | (added - {"u"}) | (removed & {"u"})
        if change[3] == ":":
            return Token(Kind.GROUP, f"(?{change[0]}", self._flags)
        self._outer_flags.pop()
        return Token(Kind.FLAGS, f"(?{change[0]}", self._flags)

    def _read_repeat(self, text: str) -> Token:
        counts = _COUNTS_BY_QUANTIFIER.get(text)
        if counts is None:
            match = self._take_match(_COUNTS_PATTERN)
            if match is None:
                raise self._error("a { starts no count such as {2}, {2,} or {2,5}")
            min_digits, comma, max_digits = match.groups("")
            text = f"{{{min_digits}{comma}{max_digits}}}"
            counts = int(min_digits), int(max_digits or min_digits) if max_digits or not comma else None
            if max_digits and int(max_digits) < int(min_digits):
                raise self._error(f"the counts of {text} are in the wrong order")
        self._skip_space()
        return Token(Kind.REPEAT, f"{text}?" if self._take("?") else text, self._flags, counts=counts)

    def _read_character(self, first: str) -> Token:
        """Read the rest of a literal character or an escape."""
        if first != "\\":
            literal = first
        elif property_ := self._take_match(_PROPERTY_PATTERN):
            return Token(Kind.CHARACTER, _translate_property(property_), self._flags)
        elif code := self._take_match(_CODE_POINT_PATTERN):
            code_point = int("".join(code.groups("")), 16)
            if code_point > 0x10FFFF or 0xD800 <= code_point <= 0xDFFF:
                raise self._error(f"\\{code[0]} is not a character")
            literal = chr(code_point)
        else:
            letter = self._take_character("it ends with a backslash")
            if letter in "dDwW":
                return Token(Kind.CHARACTER, f"\\{letter}", self._flags)
            if letter in "sSiIcC":
                members = _MEMBERS_BY_ESCAPE[letter.lower()]
                return Token(Kind.CHARACTER, f"[{members}]" if letter.islower() else f"[^{members}]", self._flags)
            if letter in "123456789":
                raise UnsupportedPatternError(f"the back-reference \\{letter} cannot be matched in linear time")
            if letter not in _CHARACTERS_BY_ESCAPE and (letter.isalnum() or not letter.isascii()):
                raise self._error(f"\\{letter} is not an escape")
            literal = _CHARACTERS_BY_ESCAPE.get(letter, letter)
        return Token(Kind.CHARACTER, _escape(literal), self._flags, literal)

    def _read_class(self, depth: int) -> str:
        """Read a character class after its `[`."""
        if depth >= _MAX_NESTING:
            raise UnsupportedPatternError("its classes are nested too deeply")
        self._skip_space(in_class=True)
        opening = "[^" if self._take("^") else "["
        parts: list[str] = []
        while self._take("-"):
            parts.append(r"\-")
            if _SUBTRACTION_PATTERN.match(self._text, self._position):
                break
        while True:
            self._skip_space(in_class=True)
            if parts and self._take("]"):
                return f"{opening}{''.join(parts)}]"
            if parts and self._take_match(_SUBTRACTION_PATTERN):
                excluded = self._read_class(depth + 1)
                if not self._take("]"):
                    raise self._error("a subtraction is not the last part of its class")
                return f"[{opening}{''.join(parts)}]--{excluded}]"
            if match := self._take_match(_POSIX_CLASS_PATTERN) or (parts and self._take_match(_SET_OPERATOR_PATTERN)):
                parts.append(match[0])
            elif self._take("["):
                parts.append(self._read_class(depth + 1))
            else:
                parts.append(self._read_range())

    def _read_range(self) -> str:
        """Read one member of a class, or a range of characters."""
        first = self._read_character(self._take_character("a [ is not closed"))
        self._skip_space(in_class=True)
        is_subtraction = _SUBTRACTION_PATTERN.match(self._text, self._position)
        if not first.literal or is_subtraction or not self._take_match(_RANGE_HYPHEN_PATTERN):
            return first.text
        self._skip_space(in_class=True)
        last = self._read_character(self._take_character("a [ is not closed"))
        if last.literal < first.literal:
            raise self._error("a range does not end with a later character")
        return f"{first.text}-{last.text}"


def _translate_property(match: re.Match[str]) -> str:
    letter, name = match[1], "".join((match[2] or match[3]).split())
    ranges = find_block_ranges(name[2:]) if name.startswith("Is") else []
    if not ranges:
        return f"\\{letter}{{{name}}}"
    members = "".join(f"\\x{{{first:X}}}-\\x{{{last:X}}}" for first, last in ranges)
    return f"[{members}]" if letter == "p" else f"[^{members}]"
