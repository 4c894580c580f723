"""REGEX and REPLACE agree with Saxon's `matches` and `replace`, apart from the differences that the manual lists."""

from __future__ import annotations

import json
import os
import subprocess
from random import Random

import pytest
from foreign.installs import environment
from foreign.sparql_stores import from_maven
from support.regular_expressions import evaluate_in_broker, make_pattern, make_texts
from support.requirements import program

pytestmark = pytest.mark.interop

SAXON = "net.sf.saxon:Saxon-HE:12.5:jar", "org.xmlresolver:xmlresolver:5.2.2:jar"
# Saxon refuses to replace with a pattern that matches the empty string.
XQUERY = """
serialize(array { for $case in json-doc("cases.json")?* return array { for $text in $case(1)?* return [
    matches($text, $case(2), $case(3)),
    try { replace($text, $case(2), "<$0>", $case(3)) } catch err:FORX0003 { () }
] } }, map { "method": "json" })
"""
ATOMS = [
    *"aab#&é .",
    *(f"\\{letter}" for letter in "wWdDsSiIcCn.-^$["),
    *["[a-z-[aeiou]]", r"[\w-[\d]]", r"[\c-[\i-[a]]]", r"[\w-.]", "[a b]", "[a&&b]", "[#~~]", "[-a]"],
    *[r"[^\s#]", r"[\S-[a]]", "[a^]", "[b-]", "[.$]"],
]
# With the flag `i`, the properties are a listed difference, and Saxon does not fold the case of the first class.
CASED_ATOMS = [
    "[^a-[1]]",
    r"\p{Lu}",
    r"\P{L}",
    r"\p{IsBasicLatin}",
    r"\P{IsGreek}",
    r"[\p{IsLatin-1Supplement}-[\p{Ll}]]",
]
# These leave out what `\w` treats differently: `_`, symbols, and numbers that are not digits.
CHARACTERS = "aaabbeA1٣ .-:#&[\t\r\n\u00a0éÉΩ温"


def make_case(random):
    flags = random.choice(["", "", "s", "m", "i", "x", "sx", "q", "qix"])
    atoms = [*ATOMS, *([] if "i" in flags else CASED_ATOMS)]
    atoms = [atom for atom in atoms if atom != " " or "x" not in flags]
    # Saxon misses some matches of a `^` that follows a repeat, so `^` comes only first.
    pattern = random.choice(["", "^"]) + make_pattern(random, atoms, ["$", "(a|bb?)"], depth=0)
    if "x" in flags:
        pattern = f" {pattern.replace('|', ' | ')}\n"
    texts = make_texts(random, CHARACTERS)
    return [text.rstrip("\n") if "m" in flags else text for text in texts], pattern, flags


def test_results_equal_those_of_saxon(tmp_path):
    random = Random(0)
    cases = [make_case(random) for _ in range(1500)]
    (tmp_path / "cases.json").write_text(json.dumps(cases))
    (tmp_path / "query.xq").write_text(XQUERY)
    class_path = os.pathsep.join(map(str, from_maven("saxon", *SAXON)))
    command = [program("java"), "-cp", class_path, "net.sf.saxon.Query", "-q:query.xq", "!method=text"]
    output = subprocess.run(command, cwd=tmp_path, env=environment(), check=True, stdout=subprocess.PIPE).stdout
    differences = [
        (text, pattern, flags, ours, theirs)
        for (texts, pattern, flags), results in zip(cases, json.loads(output), strict=True)
        for text, ours, theirs in zip(texts, evaluate_in_broker(texts, pattern, flags, "<$0>"), results, strict=True)
        if ours[0] != theirs[0] or theirs[1] not in {None, ours[1]}
    ]
    assert not differences, differences[:20]
