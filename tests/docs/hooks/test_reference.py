"""The committed reference pages agree with the source."""

import pytest
from docs.conftest import ROOT
from reference import GENERATED_PAGES, render_page


@pytest.mark.parametrize("path", GENERATED_PAGES)
def test_generated_page_is_current(path):
    committed_lines = (ROOT / path).read_text(encoding="utf-8").splitlines()
    assert committed_lines == render_page(path).splitlines(), f"{path} is out of date: run `make reference`"
