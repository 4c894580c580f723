"""Keys of messages that may come again."""

from __future__ import annotations

from datetime import UTC, datetime

from triplewire.gates.connectors.input import Message
from triplewire.gates.connectors.state import TakenMessages


def message(mark, *, is_new=False):
    return Message("a", b"", datetime.now(UTC), mark=mark, is_new=is_new)


def test_a_message_that_comes_again_has_its_key(tmp_path):
    """In the next run as well; what is new has none that was there, though it looks the same."""
    taken = TakenMessages(tmp_path / "a.db")
    first = taken.keys([message("1"), message("2"), message("")])
    taken.close()
    again = TakenMessages(tmp_path / "a.db")
    assert again.name == taken.name
    assert again.keys([message("2"), message("1")]) == [first[1], first[0]]
    new = again.keys([message("2", is_new=True), message("3")])
    assert len({*first, *new}) == 5
    assert first[2] == ""
    assert again.keys([message("2")]) == [new[0]]
    again.close()


def test_numbers_of_a_name_rise(tmp_path):
    """The store forgets what is below the last one."""
    taken = TakenMessages(None)
    names, numbers = zip(
        *(
            key.split(":")
            for place in range(50)
            for key in taken.keys([message(str(place % 7), is_new=True)])
        ),
        strict=True,
    )
    assert len(set(names)) == 1
    assert [*map(int, numbers)] == sorted({*map(int, numbers)})
    taken.close()
