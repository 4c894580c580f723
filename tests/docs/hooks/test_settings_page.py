"""The generated settings reference lists every setting with its description from conf/broker.toml."""

from __future__ import annotations

import pytest
from docs.conftest import ROOT
from settings_page import all_settings, settings_page


@pytest.fixture(scope="module")
def page():
    return settings_page(ROOT)


def rows(page):
    """Return the table cells of each setting, by its dotted name."""
    section, cells_by_setting = "", {}
    for line in page.splitlines():
        if line.startswith("## `["):
            section = line.removeprefix("## `[").removesuffix("]`")
        elif line.startswith("| `"):
            cells = [cell.strip() for cell in line.split(" | ")]
            cells_by_setting[f"{section}.{cells[0].strip('| `')}"] = cells[1:]
    return cells_by_setting


def test_every_setting_is_documented(page):
    documented = set(rows(page))
    assert {name for name in all_settings() if name != "sparql.prefixes"} <= documented
    assert "streams.events.window_s" in documented


def test_every_setting_has_a_meaning(page):
    settings = rows(page.partition("\n## Other terms")[0])
    assert [name for name, cells in settings.items() if len(cells) < 2 or not cells[1].strip("| ")] == []


def test_toml_booleans_are_not_capitalized(page):
    assert [name for name, cells in rows(page).items() if cells[-1].startswith(("True:", "False:"))] == []


def test_table_row_of_a_setting_shows_its_default_and_description(page):
    default, meaning = rows(page)["scheduler.queue_size"]
    assert default == "`1000`"
    assert meaning.startswith("Maximum number of queued updates")
    assert rows(page)["security.provider_algorithms"][0] == '`["RS256", "ES256"]`'


def test_malformed_line_fails_the_build(tmp_path):
    (tmp_path / "conf").mkdir()
    (tmp_path / "conf" / "broker.toml").write_text("[http]\nport 8000\n", encoding="utf-8")
    with pytest.raises(ValueError, match="line 2"):
        settings_page(tmp_path)
