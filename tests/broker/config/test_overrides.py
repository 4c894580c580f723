"""Lists and tables as text, which is all that `--set` and the environment can give."""

import pytest

from triplewire.broker.config import Config
from triplewire.broker.config.schema import build_section
from triplewire.broker.config.sources import parse_setting_override
from triplewire.broker.errors import ConfigError


def read(override):
    return build_section(Config, parse_setting_override(override))


@pytest.mark.parametrize(
    ("text", "hosts"),
    [
        ("a.example, b.example", ("a.example", "b.example")),
        ('["a.example"]', ("a.example",)),
        (""" [ 'a.example', "b.example", ] """, ("a.example", "b.example")),
        ("[]", ()),
        ("[::1]", ("[::1]",)),
        ("[::1]:80,[fe80::1]", ("[::1]:80", "[fe80::1]")),
        ('["[::1]"]', ("[::1]",)),
    ],
)
def test_list_has_commas_or_the_spelling_of_toml(text, hosts):
    assert read(f"sparql.load_hosts={text}").sparql.load_hosts == hosts


@pytest.mark.parametrize("text", ["[a.example]", "[a.example, b.example:80]", '["a.example"', "[1]"])
def test_broken_list_is_refused(text):
    with pytest.raises(ConfigError, match=r"sparql\.load_hosts .*list"):
        read(f"sparql.load_hosts={text}")


@pytest.mark.parametrize("text", ["a=urn:a:, b=urn:b:", '{a = "urn:a:", b = "urn:b:"}'])
def test_table_has_commas_or_the_spelling_of_toml(text):
    prefixes = read(f"sparql.prefixes={text}").sparql.prefixes
    assert (prefixes["a"], prefixes["b"]) == ("urn:a:", "urn:b:")
