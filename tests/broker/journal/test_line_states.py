"""The table of lines gives the same results in memory, in its file, and while it moves there."""

from __future__ import annotations

from unittest import mock

from hypothesis import given
from hypothesis import strategies as st
from support.deltas import examples

from triplewire.broker.journal import line_states
from triplewire.broker.journal.line_states import ABSENT, PRESENT, LineStates, Merge

LINES = [b'<urn:s> <urn:p> "%b" .' % value for value in (b"", b"a", b"A", b"\0", b"\0a", b"\r", b"\xc3\xa9")]
steps = st.tuples(
    st.lists(st.sampled_from(LINES), unique=True), st.sampled_from([ABSENT, PRESENT]), st.sampled_from(Merge)
)


def join(lines):
    return b"".join(line + b"\n" for line in lines)


@given(st.lists(steps, max_size=8), st.sampled_from([0, 300, 10_000]))
@examples()
def test_states_equal_those_of_a_dictionary(steps, max_bytes):
    with mock.patch.object(line_states, "measure_buffer_limit", return_value=max_bytes):
        states = LineStates()
    expected = {}
    for lines, state, merge in steps:
        states.add(join(lines), state, merge)
        for line in lines:
            results = {
                Merge.REPLACE: state,
                Merge.KEEP: expected.get(line, state),
                Merge.ADD: expected.get(line, 0) + state,
            }
            expected[line] = results[merge]
    assert dict(states.iter_states()) == expected
    assert states.exclude_from(join(LINES)) == join(line for line in LINES if line not in expected)
    for sign in (ABSENT, PRESENT):
        lines = b"".join(states.iter_chunks(sign, 40)).split(b"\n")[:-1]
        assert sorted(lines) == sorted(line for line, state in expected.items() if state * sign > 0)
