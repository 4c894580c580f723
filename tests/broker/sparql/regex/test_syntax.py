"""Regular expressions have the same meaning as constants in queries, as computed values, and in `sh:pattern`."""

from __future__ import annotations

import pytest
from support.regular_expressions import evaluate_in_broker

from triplewire.broker.sparql.regex.pattern import Pattern
from triplewire.broker.sparql.regex.syntax import PatternError, UnsupportedPatternError

AS_IN_XPATH = [
    (r"^\w{1,20}$", "", ["ab", "Größe", "温度", "a" * 20], ["", "a b", "a" * 21]),
    (r"^[\w.-]{1,64}$", "", ["ab", "é.b-c"], ["a/b", "é" * 65]),
    (r"^\p{L}{1,40}$", "", ["ab", "Ωμέγα"], ["a1"]),
    (r"^.{0,1000}$", "", ["", "😀" * 1000], ["a" * 1001, "a\nb"]),
    (r"^.{2,2500}$", "s", ["a\n" * 1250], ["a", "a" * 2501]),
    (r"^(\w{1,63}\.){1,30}\w{2,}$", "", ["a.example.org"], ["a..org", "a." * 31 + "org"]),
    (r"^\w{1001,}$", "", ["a" * 1001, "a" * 3000], ["a" * 1000]),
    (r"^\i\c*$", "", ["a:b-1", "_é."], ["1a", "a b"]),
    (r"^\I\C$", "", ["1 "], ["a ", "11"]),
    (r"^\p{IsBasicLatin}+$", "", ["a~"], ["é"]),
    (r"^[\P{IsLatin-1Supplement}]$", "", ["a"], ["é"]),
    (r"^\p{IsGreek}$", "", ["Ω", "Ϣ"], ["ἀ"]),
    (r"^[\w-[\d]]+$", "", ["ab"], ["a1", "-"]),
    (r"^[\w-.]+$", "", ["a-b.c"], ["a,b"]),
    ("^[a-z-[aeiou]]+$", "", ["bcd"], ["abe", "-"]),
    ("^[^a-z-[0-9]]$", "", ["A"], ["a", "1"]),
    ("^[a-z-[a-f-[c]]]$", "", ["c", "g"], ["a"]),
    ("^[A-Z-[IO]]$", "i", ["a"], ["i", "O"]),
    (r"^\S+$", "", ["a\u00a0b"], ["a b", "a\tb"]),
    ("^a.b$", "", ["a b"], ["a\rb", "a\nb"]),
    ("^a.b$", "s", ["a\rb", "a\nb"], ["ab"]),
    ("^a#b$", "x", ["a#b"], ["ac"]),
    ("^ [a b] + $", "x", ["a b"], ["c"]),
    ("^[a&&b]+$", "", ["a&b"], ["c"]),
    ("^[a~~b]+$", "", ["a~b"], ["c"]),
    ("a .", "qx", ["a ."], ["a.", "a b"]),
    ("[A]{1}", "qi", ["[a]{1}"], ["a"]),
    ("^b$", "m", ["a\nb\nc"], ["ab"]),
    ("^a$", "", ["a"], ["a\n"]),
]
AS_IN_RUST = [
    (r"^\w+$", "", ["a_b"], ["°C", "m²", "a+b"]),
    (r"\bé\w{0,30}\b", "", ["un été"], ["thé"]),
    (r"\<é\w\w\>", "", ["un été"], ["étés"]),
    (r"^(?i)a(?-i:b)\w{0,30}$", "", ["Abc"], ["AB"]),
    ("(?x) a # a comment\n [b c]", "", ["ab"], ["a "]),
    (r"^a\ b$", "x", ["a b"], ["ab"]),
    (r"^[\w&&[^\d]][\w--\d][[:digit:]]$", "", ["ab1"], ["1b1", "a11", "&b1"]),
    (r"^\p{Greek}\pL\x41\u{42}\/(?<name>[]])\z", "", ["ἀaAB/]"], ["aaAB/]"]),
    (r"^[ -[\]-~]$", "", ["[", "]"], ["\\"]),
    (r"^(?-u:\w)$", "", ["a"], ["é"]),
    (r"^\p{Lu}$", "i", ["a"], ["1"]),
    ("^$", "m", ["a\n"], ["a"]),
]


@pytest.mark.parametrize(("expression", "flags", "matching", "other"), AS_IN_XPATH + AS_IN_RUST)
def test_pattern_matches_the_right_texts(expression, flags, matching, other):
    texts, expected = matching + other, [True] * len(matching) + [False] * len(other)
    assert [matches for matches, _ in evaluate_in_broker(texts, expression, flags, "")] == expected
    assert list(map(Pattern(expression, flags).search, texts)) == expected


@pytest.mark.parametrize(
    ("expression", "flags"),
    [
        *((text, "") for text in ["(a", "a)", "[a", "[]", "*a", "a{", "a{2,1}", "[b-a]", r"[a-\d]", "a\\", r"\y"]),
        *((text, "") for text in ["(?=a)", "(?<!a)", r"\p{IsNowhere}", r"\x{D800}", r"\<\p{Nothing}"]),
        ("a", "z"),
    ],
)
def test_invalid_pattern_is_an_error_of_the_expression(expression, flags):
    assert evaluate_in_broker(["a"], expression, flags, "") == [(None, None)]
    with pytest.raises(PatternError) as error:
        Pattern(expression, flags)
    assert not isinstance(error.value, UnsupportedPatternError)


@pytest.mark.parametrize(
    "expression",
    [r"(a)\1", "((a{100}){100}){100}", ".{0,20000}", r"\<\w{1,30}", "(" * 300 + ")" * 300, "a" * 100_001],
    ids=lambda expression: expression[:20],
)
def test_pattern_that_cannot_be_matched_within_the_limits_is_unsupported(expression):
    with pytest.raises(UnsupportedPatternError):
        Pattern(expression)
