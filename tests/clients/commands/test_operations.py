"""`query`, `update` and `subscribe` with an operation from a JSAP profile."""

import pytest

from triplewire.clients import cli

MEASURE = ["update", "--id", "MEASURE", "--bind", "sensor=ex:two", "--bind", "value=8"]
VALUES = ["query", "--id", "VALUES", "--bind", "sensor=ex:two"]


def test_update_and_query_use_the_address_method_and_bindings_of_the_profile(fake, profile, capsys):
    profile.write_text(profile.read_text().replace('"POST"', '"GET"').replace('"/query"', '"/sparql/"'))

    assert cli.run([*MEASURE, "--jsap", str(profile)]) == 0
    assert cli.run([*VALUES, "--jsap", str(profile)]) == 0

    assert capsys.readouterr().out == "?value\n8\n"
    update, query = fake.requests
    assert "update" in update["form"]
    assert (query["method"], query["path"]) == ("GET", "/sparql/")


@pytest.mark.parametrize("arguments", [MEASURE, VALUES])
def test_url_and_token_options_override_the_profile(fake, profile, arguments):
    assert cli.run([*arguments, "--jsap", str(profile), "--url", f"{fake.http}/other/", "--token", "t"]) == 0

    assert fake.requests[0]["path"] == f"/other/{arguments[0]}"
    assert fake.requests[0]["headers"]["Authorization"] == "Bearer t"


def test_graph_options_apply_to_operations_of_a_profile(fake, profile):
    for arguments in (
        [*MEASURE, "--using-graph"],
        [*VALUES, "--default-graph"],
        ["subscribe", "--id", "ALL", "--count", "0", "--default-graph"],
    ):
        assert cli.run([*arguments, "urn:g", "--jsap", str(profile)]) == 0

    assert fake.requests[0]["form"]["using-graph-uri"] == ["urn:g"]
    assert fake.requests[1]["params"]["default-graph-uri"] == ["urn:g"]
    assert fake.said[0].query.default_graphs == ("urn:g",)


@pytest.mark.parametrize(
    ("arguments", "fragment"),
    [
        (["update"], "--id"),
        ([*VALUES, "ASK {}"], "--id"),
        (["update", "--id", "MESURE"], "MEASURE"),
        (["update", "--id", "MEASURE", "--bind", "value=warm"], "value"),
        ([*VALUES, "--bind", "sensr=ex:one"], "sensr"),
    ],
)
def test_mistake_is_named_and_nothing_is_sent(fake, profile, capsys, arguments, fragment):
    assert cli.run([*arguments, "--jsap", str(profile)]) in {cli.EXIT_REFUSED, cli.EXIT_USAGE}

    assert fragment in capsys.readouterr().err
    assert fake.requests == []
