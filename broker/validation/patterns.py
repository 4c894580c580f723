"""`sh:pattern`, which Oxigraph evaluates, so that it means the same as REGEX in a query and takes linear time.

Oxigraph compiles a pattern for each query, which can take milliseconds. So texts are not matched one by one. The
`PatternMatcher` assumes that a new text matches, and later matches all such texts in one query for each pattern. If an
assumption was wrong, the interpreter repeats the checks that may have used it.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple

from pyoxigraph import Literal, NamedNode, QuerySolutions, Store

from triplewire.broker.store.computation import STEPS_PER_CHECKPOINT

_TEXT_FUNCTION = NamedNode("urn:x-triplewire:text")
_TEXTS_PER_QUERY = 1000
_CHARS_PER_STEP = 20


class Pattern(NamedTuple):
    """A regular expression with its flags."""

    expression: str
    flags: str

    def is_valid(self) -> bool:
        """Return whether Oxigraph can compile the pattern."""
        return self.match_texts([""]) != [None]

    def match_texts(self, texts: Sequence[str]) -> list[bool | None]:
        """Return for each text whether it has a match, or None if the pattern is invalid."""
        numbers = " ".join(map(str, range(len(texts))))
        test = f"REGEX({_TEXT_FUNCTION}(?number), {Literal(self.expression)}, {Literal(self.flags)})"
        solutions = Store().query(
            f"SELECT ?number ({test} AS ?matches) {{ VALUES ?number {{ {numbers} }} }}",
            custom_functions={_TEXT_FUNCTION: lambda number: Literal(texts[int(number.value)])},
        )
        assert isinstance(solutions, QuerySolutions)
        verdicts = {int(row[0].value): None if row[1] is None else row[1].value == "true" for row in solutions}
        return [verdicts[number] for number in range(len(texts))]


class PatternMatcher:
    """The matches of one validation. `count_steps` is told of work before it is done, and may raise to prevent it."""

    def __init__(self, count_steps: Callable[[int], None]) -> None:
        self._count_steps = count_steps
        self._verdicts: dict[tuple[Pattern, str], bool] = {}
        self._assumed: dict[Pattern, list[str]] = {}

    def matches(self, pattern: Pattern, text: str) -> bool:
        """Return whether a text has a match, which is true of every text until `verify_assumptions` has seen it."""
        verdict = self._verdicts.get((pattern, text))
        if verdict is None:
            verdict = self._verdicts[pattern, text] = True
            self._assumed.setdefault(pattern, []).append(text)
        return verdict

    def verify_assumptions(self) -> bool:
        """Match the texts that are new since the last call, and return whether all of them have a match."""
        were_right = True
        while self._assumed:
            pattern, texts = self._assumed.popitem()
            for start in range(0, len(texts), _TEXTS_PER_QUERY):
                batch = texts[start : start + _TEXTS_PER_QUERY]
                # This always reaches a checkpoint, so no pattern runs on the event loop.
                self._count_steps(STEPS_PER_CHECKPOINT + sum(map(len, batch)) // _CHARS_PER_STEP)
                for text, has_match in zip(batch, pattern.match_texts(batch), strict=True):
                    if not has_match:
                        were_right = self._verdicts[pattern, text] = False
        return were_right
