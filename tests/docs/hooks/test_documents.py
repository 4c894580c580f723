"""Documents in the repository's root become documentation pages."""

from __future__ import annotations

import re

from docs.conftest import ROOT
from documents import changelog_page, security_page


def test_root_documents_get_titles_and_working_links():
    page = security_page(ROOT)
    assert page.startswith("# Security promises\n")
    for link in re.findall(r"\]\((?!http)([^)#]+)", page):
        assert (ROOT / "docs" / "reference" / link).exists()
    assert changelog_page(ROOT).startswith("# Changelog\n")
