from __future__ import annotations

import sys

import pytest

from triplewire.broker.sparql.geometry.extra import has_extra


@pytest.fixture
def without_extra(monkeypatch):
    monkeypatch.setitem(sys.modules, "shapely", None)
    has_extra.cache_clear()
    yield
    has_extra.cache_clear()
