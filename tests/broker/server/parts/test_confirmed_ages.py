"""Damage to the stored ages confirms nothing."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from triplewire.broker.automation.confirmed_ages import AGES_FILE_NAME, AgesInFile, AgesInKafka


async def test_saving_over_a_damaged_file_leaves_the_other_keys_unconfirmed(tmp_path):
    (tmp_path / AGES_FILE_NAME).write_text("[")
    assert await AgesInFile(str(tmp_path)).save({"history.a": [1]}) == []
    ages = AgesInFile(str(tmp_path))
    assert (ages.get("history.a"), ages.get("history.b")) == ([1], [])


@pytest.mark.parametrize("text", ["[", "1"])
def test_damaged_entry_in_kafka_confirms_nothing(text):
    ages = AgesInKafka(SimpleNamespace(watch=lambda _, on_change: on_change({"retention": text})))
    assert (ages.get("retention"), ages.get("other")) == ([], None)
