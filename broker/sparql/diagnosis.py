"""Messages for syntax errors: where the mistake is, and what to write instead.

The parser knows what it expected. That is seldom what a person got wrong, so the usual mistakes are looked for first.
All clients show these messages as they are.
"""

from __future__ import annotations

import difflib
import re
import unicodedata

from triplewire.broker.errors import SparqlSyntaxError

from .lexer import KEYWORDS, Token, tokens
from .prologue import WELL_KNOWN_PREFIXES

_ERROR_EXCERPT_CHARS = 40
_MAX_FILE_NAME_CHARS = 300
_WORD_START_PATTERN = re.compile(r"[\w-]*\Z")
_WORD_END_PATTERN = re.compile(r"[\w-]*")
# No valid text matches: without a brace, an angle bracket or a colon, only `DESCRIBE ?x` and the like are SPARQL.
_QUERY_FILE_NAME_PATTERN = re.compile(
    r"\s*@?((?:[A-Za-z]:\\)?[\w~./\\ -]{0,250}\.(?:rq|ru|sparql|sparqlu|sql|txt))\s*", re.IGNORECASE
)
_SUGGESTED_PREFIXES = {**WELL_KNOWN_PREFIXES, "tw": "urn:triplewire:"}
_URL_PATTERN = re.compile(r"https?://[^\s<>]*")
_CLOSING_BRACKET_BY_OPENING = {"{": "}", "(": ")", "[": "]", "<<": ">>", "<<(": ")>>", "{|": "|}"}
_OPENING_BRACKET_BY_CLOSING = {closer: opener for opener, closer in _CLOSING_BRACKET_BY_OPENING.items()}
_OPERATORS_OF_OTHER_LANGUAGES = {"AND": "&&", "OR": "||", "==": "=", "<>": "!=", "&": "&&"}
_TYPOGRAPHIC_QUOTES = "\u2018\u2019\u201c\u201d\u201e"


def syntax_error(text: str, offset: int, reason: str) -> SparqlSyntaxError:
    """Build a SparqlSyntaxError with the line, the column and an excerpt of the text at `offset`."""
    # The reason can quote the client's text, and ends up in logs and terminals.
    reason = "".join(character if character.isprintable() else repr(character)[1:-1] for character in reason)
    line = text.count("\n", 0, offset) + 1
    column = offset - text.rfind("\n", 0, offset)
    excerpt = text[offset : offset + _ERROR_EXCERPT_CHARS].partition("\n")[0].strip()
    location = f"near {excerpt!r}" if excerpt else "at the end"
    error = SparqlSyntaxError(
        f"Parsing failed: line {line}, column {column}, {location}: {reason}", line=line, column=column
    )
    error.offset = offset
    error.reason = reason
    return error


def raise_if_text_is_file_name(text: str) -> None:
    """Raise SparqlSyntaxError if the text is the name of a file instead of its content."""
    if len(text) < _MAX_FILE_NAME_CHARS and (match := _QUERY_FILE_NAME_PATTERN.fullmatch(text)):
        reason = f"{match[1]} looks like a file name; send the file's content (on the command line: -f {match[1]})"
        raise syntax_error(text, match.start(1), reason)


def undeclared_prefix_error(text: str, token: Token) -> SparqlSyntaxError:
    """Build the error for a prefixed name whose prefix is not declared."""
    if url := _URL_PATTERN.match(text, token.start_offset, token.start_offset + 200):
        return syntax_error(text, token.start_offset, f"an IRI needs angle brackets: write <{url.group()}>")
    prefix = token.text.partition(":")[0][:_ERROR_EXCERPT_CHARS]
    namespace = _SUGGESTED_PREFIXES.get(prefix, "IRI")
    reason = f"the prefix {prefix}: is not declared; begin with PREFIX {prefix}: <{namespace}>"
    return syntax_error(text, token.start_offset, reason)


def unexpected_token_error(text: str, token: Token, expected: str) -> SparqlSyntaxError:
    """Build the error for a token that the grammar does not allow. `expected` describes what would fit there."""
    offset, reason = (
        _explain_non_sparql_operator(text, token)
        or _explain_unknown_word(text, token, expected)
        or _explain_stray_character(text, token)
        or _explain_unbalanced_bracket(text, token)
        or (token.start_offset, f"expected {expected}")
    )
    return syntax_error(text, offset, reason)


def _find_enclosing_word(text: str, token: Token) -> tuple[int, str]:
    """Find the word that a token is part of, and its offset.

    The lexer splits `total` into the keyword TO and a rest.
    """
    before = _WORD_START_PATTERN.search(text, max(0, token.start_offset - _ERROR_EXCERPT_CHARS), token.start_offset)
    after = _WORD_END_PATTERN.match(text, token.start_offset, token.start_offset + _ERROR_EXCERPT_CHARS)
    assert before is not None
    assert after is not None
    start = before.start() if before.group()[:1].isalpha() else token.start_offset
    return start, text[start : after.end()]


def _explain_non_sparql_operator(text: str, token: Token) -> tuple[int, str] | None:
    if token.kind == "word":
        start, spelling = _find_enclosing_word(text, token)
    elif token.text in {"=", ">"} and text[token.start_offset - 1 : token.end_offset] in _OPERATORS_OF_OTHER_LANGUAGES:
        start = token.start_offset - 1
        spelling = text[token.start_offset - 1 : token.end_offset]
    else:
        start = token.start_offset
        spelling = token.text if token.kind == "symbol" else ""
    operator = _OPERATORS_OF_OTHER_LANGUAGES.get(spelling.upper())
    return None if operator is None else (start, f"use {operator} instead of {spelling}")


def _explain_unknown_word(text: str, token: Token, expected: str) -> tuple[int, str] | None:
    if token.kind != "word" and not (token.kind == "other" and token.text[:1].isalpha()):
        return None
    start, word = _find_enclosing_word(text, token)
    if word == "A":
        return start, "write a in lower case for rdf:type"
    is_keyword = word.upper() in KEYWORDS
    following = text[start + len(word) : start + len(word) + _ERROR_EXCERPT_CHARS].lstrip()[:1]
    looks_like_name = word.islower() or not (is_keyword or word.isupper())
    if looks_like_name and "IRI" in expected and following not in {"(", "{"}:
        choices = f'<http://example.org/{word}>, ?{word} or "{word}"'
        return start, f"{word} is not an IRI, a variable or a string; write {choices}"
    if is_keyword:
        return None
    for keyword in difflib.get_close_matches(word.upper(), KEYWORDS, n=1, cutoff=0.75):
        return start, f"{word} is not a SPARQL keyword; did you mean {keyword}?"
    if following == "(":
        return start, f"{word} is not a SPARQL function"
    return start, f"{word} is not a SPARQL keyword; expected {expected}"


def _explain_stray_character(text: str, token: Token) -> tuple[int, str] | None:
    if token.text.lower() in {"@prefix", "@base"}:
        return (
            token.start_offset,
            f"{token.text} is Turtle; write {token.text[1:].upper()}, without a dot after the IRI",
        )
    if token.text == "<" and _URL_PATTERN.match(text, token.end_offset):
        return (
            token.start_offset,
            "this IRI is not closed with >, or has a space or another character that IRIs cannot have",
        )
    if token.kind != "other":
        return None
    character = token.text[0]
    if character in "\"'":
        return token.start_offset, f"this string is not closed: {character} is missing on this line"
    name = f"U+{ord(character):04X} {unicodedata.name(character, '')}".strip()
    advice = ' (use straight quotes: ")' if character in _TYPOGRAPHIC_QUOTES else ""
    advice = " (a byte order mark)" if character == "\ufeff" else advice
    return token.start_offset, f"the character {name} is not allowed here{advice}"


def _explain_unbalanced_bracket(text: str, token: Token) -> tuple[int, str] | None:
    if token.kind != "end" and token.text not in _OPENING_BRACKET_BY_CLOSING:
        return None
    open_brackets: list[Token] = []
    for earlier in tokens(text):
        if earlier.start_offset >= token.start_offset:
            break
        if earlier.text in _CLOSING_BRACKET_BY_OPENING:
            open_brackets.append(earlier)
        elif earlier.text in _OPENING_BRACKET_BY_CLOSING and open_brackets:
            open_brackets.pop()
    opener = _OPENING_BRACKET_BY_CLOSING.get(token.text)
    if opener is not None and all(bracket.text != opener for bracket in open_brackets):
        return token.start_offset, f"there is no {opener} for this {token.text}"
    if not open_brackets or open_brackets[-1].text == opener:
        return None
    innermost = open_brackets[-1]
    return (
        innermost.start_offset,
        f"this {innermost.text} is not closed: {_CLOSING_BRACKET_BY_OPENING[innermost.text]} is missing",
    )
