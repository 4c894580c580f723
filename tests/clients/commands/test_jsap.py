from triplewire.clients import cli


def test_valid_profile_exits_with_0(profile, capsys):
    assert cli.run(["jsap", "check", str(profile)]) == 0
    assert capsys.readouterr().out == f"{profile}: no problems\n"


def test_invalid_profile_exits_with_1_and_lists_problems(profile, capsys):
    profile.write_text(profile.read_text().replace("SELECT ?value", "SELEKT ?value"))

    assert cli.run(["jsap", "check", str(profile)]) == 1
    (line,) = capsys.readouterr().out.splitlines()
    assert line.startswith(f"{profile}: error: queries.VALUES")


def test_profile_with_only_warnings_exits_with_0(profile, capsys):
    profile.write_text(profile.read_text().replace('"host"', '"hosst": 1, "host"'))

    assert cli.run(["jsap", "check", str(profile)]) == 0
    assert "warning" in capsys.readouterr().out
