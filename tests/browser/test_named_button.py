"""A caretaker who may use one button of a dashboard and change nothing else."""

from __future__ import annotations

import pytest
from browser.actions import accept_invitation, click_button
from browser.audit import find_violations
from browser.dashboards import build_storing_update, table_rows
from playwright.sync_api import expect
from support.secured import SecuredBroker

pytestmark = pytest.mark.slow
SETTINGS = """
[sparql.prefixes]
b = "http://building.example/"

[updates.acknowledge]
update = '''
INSERT { ?alarm b:seenAt ?now ; b:seenBy ?me ; b:seenAs ?seen }
WHERE {
  ?alarm a b:Alarm FILTER NOT EXISTS { ?alarm b:seenAt ?earlier } BIND(NOW() AS ?now)
  OPTIONAL { VALUES ?seen { ?level } }
}'''
types = {alarm = "iri", level = "xsd:integer?"}
caller = "me"
refuse = {"Call the <b>fire brigade</b>" = "?alarm b:of <urn:cellar>"}
"""
PERMISSIONS = """
[clients.caretaker]
scopes = ["query", "subscribe"]
read = ["*"]
run = ["acknowledge"]

[groups.viewer]
read = ["*"]
run = ["acknowledge"]
"""
TILE = {
    "title": "Alarms to acknowledge",
    "sparql": "SELECT ?alarm ?sensor ?level { ?alarm b:of ?sensor OPTIONAL { ?alarm b:level ?level } "
    "FILTER NOT EXISTS { ?alarm b:seenAt ?at } }",
    "options": {"hiddenColumns": "alarm"},
    "action": {"title": "Acknowledge", "run": "acknowledge"},
}
ALARMS = "INSERT DATA { <urn:a1> a b:Alarm ; b:of <urn:attic> . <urn:a2> a b:Alarm ; b:of <urn:cellar> . "
ALARMS += "<urn:a3> a b:Alarm ; b:of <urn:hall> ; b:level 2 }"
EVERYTHING = "SELECT * { { ?s ?p ?o } UNION { GRAPH ?g { ?s ?p ?o } } }"


@pytest.fixture
def site(tmp_path):
    (tmp_path / "broker.toml").write_text(SETTINGS)
    with SecuredBroker(tmp_path, permissions=PERMISSIONS, config=tmp_path / "broker.toml") as broker:
        dashboard = {"title": "Alarms", "tiles": [TILE]}
        for update in (ALARMS, build_storing_update("alarms", dashboard)):
            broker.update(update, broker.owner_headers()).raise_for_status()
        yield broker


def select(site, query):
    response = site.http.post("/query", data={"query": query}, headers=site.owner_headers() | {"Accept": "text/csv"})
    return sorted(response.text.splitlines()[1:])


def test_caretaker_acknowledges_under_their_own_name_and_changes_nothing_else(site):
    caretaker = site.headers("caretaker")

    def acknowledge(headers=caretaker, **values):
        return site.http.post("/updates/acknowledge", json=values, headers=headers).status_code

    assert acknowledge(alarm="urn:a1") == 200
    before = select(site, EVERYTHING)
    assert [acknowledge(alarm=alarm) for alarm in ("urn:a1", "urn:attic", "UNDEF")] == [200, 200, 400]
    assert acknowledge(site.invited_headers("eve"), alarm="urn:a1") == 200
    assert acknowledge(alarm="urn:a2", me="urn:triplewire:user:person:eve") == 400
    for text in ("INSERT DATA { <urn:a2> b:seenBy <urn:boss> }", "DELETE WHERE { ?s ?p ?o }", "DROP ALL"):
        assert site.update(text, caretaker).status_code == 403
    assert site.http.delete("/rdf-graph-store?default", headers=caretaker).status_code == 403
    assert select(site, EVERYTHING) == before
    assert select(site, "SELECT ?a ?by { ?a b:seenBy ?by }") == ["urn:a1,urn:triplewire:user:client:caretaker"]


def test_viewer_acknowledges_with_the_button(site, browser, axe):
    with browser.new_context(ignore_https_errors=True) as context:
        page = context.new_page()
        accept_invitation(page, site.invite("eve"))
        page.get_by_role("link", name="Alarms", exact=True).click()
        rows = table_rows(page, "Alarms to acknowledge")
        click_button(rows.filter(has_text="attic"), "Acknowledge")
        dialog = page.get_by_role("dialog")
        expect(dialog).to_contain_text("alarm: ")
        expect(dialog).not_to_contain_text("INSERT")
        assert not find_violations(page, axe)
        dialog.get_by_label("Do not ask again").check()
        click_button(dialog, "Confirm")
        expect(rows).to_have_count(2)
        click_button(rows.filter(has_text="cellar"), "Acknowledge")
        expect(page.locator("#toast")).to_contain_text("Call the <b>fire brigade</b>")
        click_button(rows.filter(has_text="hall"), "Acknowledge")
        expect(rows).to_have_count(1)

        site.permissions.write_text('[groups.viewer]\nread = ["*"]\n')
        site.http.post("/reload", headers=site.owner_headers()).raise_for_status()
        page.reload()
        expect(rows).to_have_count(1)
        expect(page.get_by_role("button", name="Acknowledge", exact=True)).to_have_count(0)
    eve = "urn:triplewire:user:person:eve"
    assert select(site, "SELECT ?a ?by { ?a b:seenBy ?by }") == [f"urn:a1,{eve}", f"urn:a3,{eve}"]
    assert select(site, "SELECT ?a ?level { ?a b:seenAs ?level }") == ["urn:a3,2"]
