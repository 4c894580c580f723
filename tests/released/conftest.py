"""The fixture that unpacks a release's stored folder."""

from __future__ import annotations

import pytest

from .releases import require_recordings
from .user import enter_home


@pytest.fixture
def stored(request, tmp_path):
    """The `StoredFolder` that `with_stored` selects, unpacked into the current directory."""
    require_recordings()
    request.param.unpack(tmp_path)
    with enter_home(tmp_path):
        yield request.param
