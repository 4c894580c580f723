"""Compiled patterns give the results of plain Oxigraph wherever that agrees with XPath."""

from __future__ import annotations

from random import Random

import pytest
from support.regular_expressions import evaluate_in_broker, evaluate_in_plain_oxigraph, make_pattern, make_texts

from triplewire.broker.sparql.regex.pattern import Pattern

ATOMS = [*"aab_é温K-.", r"\.", r"\d", r"\s", r"\S", r"\n", r"\x41", "[a-c]", "[^b]", r"[\d.-]", "[]a]", "[[:upper:]]"]
LARGE_ATOMS = [r"\w", r"\W", r"\p{Lu}", r"[\w&&\D]"]
ASSERTIONS = ["^", "$", r"\b", r"\B", r"\A", r"\z", "(?i)", "(?s)", "(?U)", "(?-i)", r"\<"]
OPENINGS = ["(", "(", "(?:", "(?i:", "(?m:"]
CHARACTERS = "aaabbA_1٣ .-\néÉ温k\u212a😀"
CHINESE = "".join(map(chr, range(0x4E00, 0x4F40)))


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(15))
def test_results_equal_those_of_plain_oxigraph(seed):
    random = Random(seed)
    compared_count = 0
    for _ in range(100):
        atoms = [*ATOMS, random.choice(LARGE_ATOMS)]
        case = make_texts(random, CHARACTERS), make_pattern(random, atoms, ASSERTIONS, OPENINGS)
        flags = random.choice(["", "", "i", "s", "m", "ims", "q"])
        replacement = "<>" if flags == "q" else "<$0|$1|$2>"
        expected = evaluate_in_plain_oxigraph(*case, flags, replacement)
        if expected[0][0] is not None:
            compared_count += 1
            assert evaluate_in_broker(*case, flags, replacement) == expected, (case, flags)
    assert compared_count > 80


@pytest.mark.parametrize(
    ("expression", "text"),
    [
        pytest.param("(?:(a)|(b)){2,1200}", "abab-ba-a", id="groups in a long repeat"),
        pytest.param("(a|ab){1,1200}?b", "aabab", id="lazy long repeat"),
        pytest.param(f"({'|'.join(CHINESE)})(x?)|y*", f"a{CHINESE[::-1]}xyy{CHINESE}", id="symbols of several bytes"),
        pytest.param(rf"\b({'|'.join(CHINESE)})", " ".join(CHINESE) + CHINESE, id="too few symbols for words"),
        pytest.param("b{0,10001}(1)", "ab1", id="only Oxigraph takes it"),
    ],
)
def test_large_pattern_equals_plain_oxigraph(expression, text):
    expected = evaluate_in_plain_oxigraph([text], expression, "", "<$1|$2>")
    assert expected[0][0]
    assert evaluate_in_broker([text], expression, "", "<$1|$2>") == expected


def test_pattern_stays_right_after_more_characters_than_it_remembers():
    pattern = Pattern(r"^\p{Lo}+é?$")
    assert pattern.search("".join(map(chr, range(0x4E00, 0x9FFF))) + "é")
    assert [pattern.search(text) for text in ("한", "温é", "é", "a", "한Ω")] == [True, True, False, False, False]
