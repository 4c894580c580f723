"""The generated Python reference covers the public names."""

import pytest
from python_page import python_page

from triplewire import clients


@pytest.fixture(scope="module")
def sections():
    """Text of each class, function and method, by name."""
    return dict(part.split("`\n", 1) for part in python_page().split("### `")[1:])


def test_every_exported_name_has_a_section(sections):
    assert {name.removeprefix("Async") for name in clients.__all__} <= set(sections)


def test_class_shows_its_inherited_constructor_or_its_fields(sections):
    assert "    *,\n    settings: ClientSettings | None = None,\n" in sections["GenericClient"]
    assert "timeout_s: float" in sections["ClientSettings"]


def test_method_shows_its_signature_parameters_result_and_errors(sections):
    for fragment in ("/,", "**bindings: object,", "**Returns:**", "`BrokerRefused`", "| `ProfileError` |"):
        assert fragment in sections["GenericClient.query"]
    assert "| `key` |" in sections["Connection.follow"]


def test_private_members_are_left_out(sections):
    assert not [name for name in sections if "._" in name]


def test_inherited_methods_are_described_only_at_the_listed_base_class(sections):
    assert {"Callbacks.on_added", "Consumer.subscribe", "Aggregator.update"} <= set(sections)
    assert not {"Consumer.on_added", "Aggregator.subscribe"} & set(sections)
    assert "(#callbacks)" in sections["Consumer"]
    assert "(#consumer)" in sections["Aggregator"]
