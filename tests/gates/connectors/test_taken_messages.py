"""The persistent state of an input."""

from __future__ import annotations

from contextlib import closing

from triplewire.gates.connectors.message import Message
from triplewire.gates.connectors.taken_messages import Key, TakenMessages


def message(mark, *, is_new=False):
    return Message("a", b"", None, mark=mark, is_new=is_new)


def test_redelivered_message_gets_its_key_after_a_restart(tmp_path):
    with closing(TakenMessages(tmp_path / "a.db")) as state:
        first = [key.text for key in state.keys([message("1"), message("2"), message("")])]
    with closing(TakenMessages(tmp_path / "a.db")) as again:
        assert again.name == state.name
        assert again.keys([message("2"), message("1")]) == [Key(first[1], True), Key(first[0], True)]
        new = again.keys([message("2", is_new=True), message("3")])
        assert len({*first, *(key.text for key in new)}) == 5
        assert not any(key.is_reused for key in new)
        assert first[2] == ""
        assert again.keys([message("2")]) == [Key(new[0].text, True)]


def test_idempotency_keys_share_a_prefix_and_have_rising_numbers():
    with closing(TakenMessages(None)) as state:
        keys = state.keys([message(str(number % 7), is_new=True) for number in range(50)])
    names, numbers = zip(*(key.text.split(":") for key in keys), strict=True)
    assert len(set(names)) == 1
    assert [*map(int, numbers)] == sorted({*map(int, numbers)})


def test_every_message_in_flight_is_remembered():
    with closing(TakenMessages(None, in_flight=12_000)) as state:
        state.keys([message(str(number)) for number in range(12_000)])
        assert state.keys([message("0")])[0].is_reused


def test_earlier_topics_are_stale_until_the_new_one_is_confirmed():
    with closing(TakenMessages(None)) as state:
        assert state.begin_subscription("a") == ([], False)
        state.confirm_subscription("a")
        assert state.begin_subscription("a") == ([], True)
        assert state.begin_subscription("b") == (["a"], False)
        assert state.begin_subscription("a") == (["b"], False)
        state.confirm_subscription("a")
        assert state.begin_subscription("a") == ([], True)
