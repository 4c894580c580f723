import pytest

from triplewire.clients import cli
from triplewire.clients.commands import query


def test_update_is_applied_and_prints_nothing(fake, capsys):
    assert cli.run(["update", "--url", fake.http, "INSERT DATA { <a:s> <a:p> 1 }"]) == 0

    assert fake.store.query("ASK { <a:s> <a:p> 1 }")
    assert capsys.readouterr() == ("", "")


def test_update_is_read_from_a_file(fake, tmp_path):
    file = tmp_path / "u.ru"
    file.write_text("INSERT DATA { <a:s> <a:p> 'ü' }", encoding="utf-8")

    assert cli.run(["update", "--url", fake.http, "-f", str(file)]) == 0
    assert fake.store.query("ASK { <a:s> <a:p> 'ü' }")


def test_using_options_are_sent_as_dataset_parameters(fake):
    cli.run(
        [
            "update",
            "--url",
            fake.http,
            "--using-graph",
            "http://g/1",
            "--using-named-graph",
            "http://g/2",
            "CLEAR ALL",
        ]
    )

    assert fake.requests[0]["params"] == {
        "using-graph-uri": ["http://g/1"],
        "using-named-graph-uri": ["http://g/2"],
    }


def test_refused_update_exits_with_1(fake, capsys):
    assert cli.run(["update", "--url", fake.http, "INSERT"]) == 1
    assert capsys.readouterr().err.startswith("triplewire: ")


def test_terminal_shows_the_numbers_of_changed_quads(broker, monkeypatch, capsys):
    monkeypatch.setattr(query, "is_terminal", lambda: True)
    for sparql in ("INSERT DATA { <a:s> <a:p> 1, 2 }", *["DELETE DATA { <a:s> <a:p> 1 }"] * 2):
        assert cli.run(["update", "--url", broker.http, sparql]) == 0

    assert capsys.readouterr().out == "2 added, 0 removed\n0 added, 1 removed\n0 added, 0 removed\n"


@pytest.mark.parametrize("body", [b"", b"{}", b"[]", b'{"quads": {"added": "x"}}'])
def test_response_without_counts_is_a_success(fake, monkeypatch, capsys, body):
    monkeypatch.setattr(query, "is_terminal", lambda: True)
    fake.replies.append((200, {}, body))

    assert cli.run(["update", "--url", fake.http, "INSERT DATA {}"]) == 0
    assert "added" not in capsys.readouterr().out
