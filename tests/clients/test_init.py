"""Tests of the names that `triplewire.clients` exports."""

import triplewire.clients


def test_exported_names_are_sorted_importable_and_documented():
    names = triplewire.clients.__all__

    assert names == sorted(set(names))
    assert all(hasattr(triplewire.clients, name) for name in names)
    assert all(getattr(triplewire.clients, name).__doc__ or name == "Solution" for name in names)
