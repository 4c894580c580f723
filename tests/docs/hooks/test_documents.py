"""Documents in the repository's root become documentation pages."""

from __future__ import annotations

import re

from docs.conftest import ROOT
from documents import changelog_page, security_page


def test_security_and_changelog_pages_get_titles_and_security_links_lead_to_existing_files():
    page = security_page(ROOT)
    assert page.startswith("# Security promises\n")
    for link in re.findall(r"\]\((?!http)([^)#]+)", page):
        assert (ROOT / "docs" / "reference" / link).exists()
    assert changelog_page(ROOT).startswith("# Changelog\n")
