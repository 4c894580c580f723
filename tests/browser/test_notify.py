"""Notifications about live results, and the configuration and code that the dialog offers."""

from __future__ import annotations

import subprocess
import sys
import tomllib

import pytest
from browser.actions import (
    click_button,
    notify_me,
    post_update,
    query_status,
    run_query,
    select_tab,
    subscribe,
)
from playwright.sync_api import expect

from triplewire.broker.config import load

pytestmark = pytest.mark.slow
AWKWARD_QUERY = r'''# Über "1,000"]
SELECT $text { BIND("""a\\b \"c\" `${d}` </script>""" AS ?text) } # """"'''
AWKWARD_TEXT = r'a\b "c" `${d}` </script>'


def replace_level(broker, sensor, level):
    triple = f"<urn:{sensor}> <urn:level>"
    post_update(broker, f"DELETE WHERE {{ {triple} ?old }} ; INSERT DATA {{ {triple} {level} }}")


@pytest.mark.parametrize(("trigger", "count"), [("new-rows", 2), ("any-change", 4)])
def test_badge_counts_unseen_changes_also_after_a_reload(page, empty_broker, trigger, count):
    replace_level(empty_broker, "initial", 99)
    run_query(page, "SELECT ?sensor ?level { ?sensor <urn:level> ?level FILTER(?level > 10) }")
    notify_me(page, trigger)
    expect(query_status(page)).to_have_text("Live")
    select_tab(page, "Update")
    page.reload()
    expect(query_status(page)).to_have_text("Live")
    for sensor, level in [("a", 11), ("a", 12), ("a", 5), ("b", 13)]:
        replace_level(empty_broker, sensor, level)
    post_update(empty_broker, "INSERT DATA { <urn:c> <urn:level> 21, 22, 23, 24, 25, 26, 27, 28, 29, 30 }")
    expect(page).to_have_title(f"({10 + count}) Triplewire")
    page.reload()
    expect(page.locator("#tabs .counter")).to_have_text(str(10 + count))
    select_tab(page, "Query")
    expect(page).to_have_title("Triplewire")


def read_snippet(page, title):
    subscribe(page, AWKWARD_QUERY)
    click_button(page, "Notify me")
    dialog = page.get_by_role("dialog")
    dialog.get_by_text("Without a browser").click()
    click_button(dialog, title)
    code = dialog.locator("pre").text_content()
    click_button(dialog, "Cancel")
    return code


def test_webhook_section_is_a_valid_configuration_with_the_exact_query(page, tmp_path):
    path = tmp_path / "broker.toml"
    path.write_text(read_snippet(page, "Webhook"), encoding="utf-8")
    [name] = tomllib.loads(path.read_text(encoding="utf-8"))["outputs"]
    output = load(path).outputs[name]
    assert output.query.strip() == AWKWARD_QUERY


def test_python_code_prints_the_rows(page):
    command = [sys.executable, "-u", "-c", read_snippet(page, "Python")]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as program:
        try:
            assert repr(AWKWARD_TEXT) in program.stdout.readline()
        finally:
            program.kill()


def test_javascript_code_logs_the_rows_from_a_script_element(page, broker):
    html = f'<meta charset="utf-8"><script type="module">{read_snippet(page, "JavaScript")}</script>'
    with page.context.new_page() as other:
        other.goto(f"{broker.http}/health")  # has the broker's origin, but not the page's security policy
        with other.expect_console_message(lambda message: message.type == "log") as logged:
            other.set_content(html)
        assert logged.value.args[0].json_value() == [{"text": AWKWARD_TEXT}]
