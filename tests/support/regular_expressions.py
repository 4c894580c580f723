"""Random regular expressions, and the ways in which the broker evaluates one."""

from __future__ import annotations

from pyoxigraph import Literal, Store

from triplewire.broker.sparql.expressions.evaluation import run_translated_query
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.translation import translate_query_for_oxigraph
from triplewire.broker.sparql.workarounds.regex import compute_regex, compute_replace

_QUANTIFIERS = [*[""] * 9, "?", "*", "+", "??", "*?", "+?", "{2}", "{1,3}", "{0,2}?", "{2,}"]


def make_pattern(random, atoms, assertions, openings=("(", "(?:"), depth=2):
    """Return a pattern of `atoms`, which may be repeated, `assertions`, and groups that start with `openings`."""

    def make_piece():
        choice = random.random()
        if choice < 0.12:
            return random.choice(assertions)
        if choice < 0.35 and depth:
            inner = make_pattern(random, atoms, assertions, openings, depth - 1)
            return f"{random.choice(openings)}{inner}){random.choice(_QUANTIFIERS)}"
        return random.choice(atoms) + random.choice(_QUANTIFIERS)

    branch_count = random.choice([1, 1, 1, 2])
    return "|".join("".join(make_piece() for _ in range(random.randint(1, 3))) for _ in range(branch_count))


def make_texts(random, characters, count=6):
    return ["".join(random.choices(characters, k=random.randint(0, 8))) for _ in range(count)]


def _build_query(texts, pattern, flags, replacement):
    rows = " ".join(f"({number} {Literal(text)})" for number, text in enumerate(texts))
    return (
        f"SELECT ?n (REGEX(?t, {pattern}, {Literal(flags)}) AS ?matches) "
        f"(REPLACE(?t, {pattern}, {Literal(replacement)}, {Literal(flags)}) AS ?replaced) "
        f"{{ VALUES (?n ?t) {{ {rows} }} }}"
    )


def _read_row(matches, replaced):
    return matches and matches.value == "true", replaced and replaced.value


def _read_rows(solutions):
    rows = sorted(solutions, key=lambda row: int(row[0].value))
    return [_read_row(matches, replaced) for _, matches, replaced in rows]


def _translate_and_run(query):
    text = translate_query_for_oxigraph(query, Prologue.get_cached()).build_text()
    return _read_rows(run_translated_query(Store(), text))


def evaluate_in_plain_oxigraph(texts, pattern, flags, replacement):
    """Return for each text the values of REGEX and of REPLACE, without the broker's translation."""
    return _read_rows(Store().query(_build_query(texts, Literal(pattern), flags, replacement)))


def evaluate_in_broker(texts, pattern, flags, replacement):
    """Return for each text the values of REGEX and of REPLACE, which must not depend on how the pattern is given."""
    as_constant = _translate_and_run(_build_query(texts, Literal(pattern), flags, replacement))
    as_computed = _translate_and_run(_build_query(texts, f"STR({Literal(pattern)})", flags, replacement))
    compiled = [
        _read_row(
            compute_regex(Literal(text), Literal(pattern), Literal(flags)),
            compute_replace(Literal(text), Literal(pattern), Literal(replacement), Literal(flags)),
        )
        for text in texts
    ]
    assert as_constant == as_computed == compiled, (pattern, flags, texts)
    return as_constant
