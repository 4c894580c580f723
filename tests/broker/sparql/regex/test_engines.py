"""Without RE2, a pattern has the same results, or is refused with the remedy."""

from random import Random

import pytest
from pyoxigraph import Literal
from support.regular_expressions import evaluate_in_broker, make_pattern, make_texts

from triplewire.broker.errors import UnsupportedPattern
from triplewire.broker.sparql.regex import engines
from triplewire.broker.sparql.regex.pattern import Pattern
from triplewire.broker.sparql.regex.syntax import PatternError
from triplewire.broker.sparql.workarounds.regex import compute_replace

ATOMS = [*"aabé温K-. ", r"\d", r"\n", r"\w", r"\W", "[^b]", "[a-z-[b]]", r"\p{IsGreek}"]
ASSERTIONS = ["^", "$", r"\b", r"\B", r"\A", r"\z", "(?i)", "(?s)", "(?U)", "(?-i)", "(?-m)", "(?x)"]


def remove_re2(monkeypatch):
    assert engines.import_re2() is not None
    monkeypatch.setattr(engines, "import_re2", lambda: None)


def search_all(expression, flags, texts):
    try:
        return list(map(Pattern(expression, flags).search, texts))
    except PatternError:
        return None


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(10))
def test_search_equals_that_of_re2(monkeypatch, seed):
    random = Random(seed)
    cases = [
        (
            make_pattern(random, ATOMS, ASSERTIONS, ["(", "(?:", "(?i:", "(?m:"]),
            random.choice(["", "i", "s", "m", "ims", "q", "x", "iq"]),
            make_texts(random, "aaabbA_1٣ .-\néÉ温k\u212a😀"),
        )
        for _ in range(300)
    ]
    expected = [search_all(*case) for case in cases]
    assert expected.count(None) < 60
    remove_re2(monkeypatch)
    for case, verdicts in zip(cases, expected, strict=True):
        assert search_all(*case) == verdicts, case


@pytest.mark.parametrize(
    ("expression", "length"), [(r"^\w{1,64}$", 64), ("^.{0,10000}$", 10_000), (r"^\w{49000}$", 49_000)]
)
def test_search_for_a_large_pattern_needs_no_re2(monkeypatch, expression, length):
    remove_re2(monkeypatch)
    assert search_all(expression, "", ["é" * length, "é" * (length + 1)]) == [True, False]


def test_only_a_large_replacement_needs_re2(monkeypatch):
    remove_re2(monkeypatch)
    assert Pattern(r"(\w+)-").replace("Küche-1", [1, "/"]) == "Küche/1"
    with pytest.raises(UnsupportedPattern, match=r"triplewire\[regex\]"):
        evaluate_in_broker(["a"], r"without RE2 \w{1,64}", "", "")


def test_large_pattern_in_a_variable_logs_the_remedy_once(monkeypatch, caplog):
    remove_re2(monkeypatch)
    for text in "ab":
        assert compute_replace(*map(Literal, [text, r"a variable \w{1,64}", "", ""])) is None
    assert caplog.text.count("triplewire[regex]") == 1
