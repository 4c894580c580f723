"""The title, description and license that the settings give a dataset."""

from __future__ import annotations

import pytest
from browser.actions import select_tab
from browser.audit import audit_on_desktop_and_phone
from playwright.sync_api import expect
from support.pages import open_page
from support.secured import PERMISSIONS, SecuredBroker

pytestmark = pytest.mark.slow

PUBLIC_PERMISSIONS = f'{PERMISSIONS}\n[anonymous]\nscopes = ["query"]\nread = ["default"]\n'
TITLE = "Prizes <b>&amp;</b> laureates of all years since 1901, with their places of birth"
DESCRIPTION = "From <a href=/>the foundation</a>."


@pytest.mark.parametrize(("license_", "is_link"), [("https://example.org/by/4.0", True), ("javascript:go()", False)])
def test_anonymous_visitor_sees_the_texts(browser, axe, tmp_path, license_, is_link):
    settings = f"dataset.title={TITLE}", f"dataset.description={DESCRIPTION}", f"dataset.license={license_}"
    with SecuredBroker(tmp_path, *settings, permissions=PUBLIC_PERMISSIONS) as secured:
        secured.update("INSERT DATA { <urn:curie> a <urn:Person> }").raise_for_status()
        with open_page(browser, secured.running.https, ignore_https_errors=True) as page:
            about = page.get_by_role("region", name="About the dataset")
            expect(about.locator("> *")).to_have_text([TITLE, DESCRIPTION, f"License: {license_}"])
            links = about.locator("a").evaluate_all("links => links.map(({ href }) => href)")
            assert links == ([license_] if is_link else [])
            expect(page.locator("h1")).to_have_text(TITLE)
            audit_on_desktop_and_phone(page, axe, "dataset-description")
            select_tab(page, "Query")
            expect(page).to_have_title(TITLE)
