"""Fuzzing of the tokenizer, the guard, query analysis and update parsing: any text gives a result or a request error.

TRIPLEWIRE_FUZZ_S sets the duration.
"""

from __future__ import annotations

import pytest
from support.fuzzing import TEXT_CHECKS, fuzz, texts


@pytest.mark.parametrize("check", TEXT_CHECKS, ids=lambda check: check.__name__)
def test_parsing_arbitrary_text_as_sparql_raises_no_internal_error(check, fuzz_s):
    assert fuzz(texts, check, fuzz_s / len(TEXT_CHECKS)) > 0
