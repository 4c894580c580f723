"""Any text in the tokenizer, the guard, the analysis of queries and the reader of updates: an answer or a request error.

TRIPLEWIRE_FUZZ_S is how long each is fuzzed.
"""

from __future__ import annotations

import pytest
from support.fuzzing import TEXT_CHECKS, fuzz, texts


@pytest.mark.parametrize("check", TEXT_CHECKS, ids=lambda check: check.__name__)
def test_any_text_is_read_or_refused(check, fuzz_s):
    """No other error leaves."""
    assert fuzz(texts, check, fuzz_s / len(TEXT_CHECKS)) > 0
