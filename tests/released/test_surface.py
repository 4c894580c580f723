"""The last release's public interfaces still exist, except for the breaks in `intended.toml`."""

from __future__ import annotations

import re
from importlib.resources import files

import pytest

from .compatibility import list_breaking_changes
from .intended import check_differences
from .package_surface import describe_object, describe_package, list_public_names
from .releases import NEWEST_RELEASE, require_recordings
from .server_surface import describe_broker, describe_complete_broker, describe_secure_broker, describe_tracker
from .user import enter_home

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def common_surface(tmp_path_factory):
    """The sections of today's surface that do not depend on a release's settings."""
    with enter_home(tmp_path_factory.mktemp("surface")):
        return describe_package() | describe_tracker() | describe_secure_broker() | describe_complete_broker()


def test_surface_of_the_last_release_has_only_intended_breaks(common_surface, tmp_path):
    require_recordings()
    old = NEWEST_RELEASE.read_surface()
    with enter_home(tmp_path):
        new = common_surface | describe_broker(old["settings"], common_surface["http"])
    check_differences("surface", list_breaking_changes(old, new))


def test_each_name_of_the_manual_exists(common_surface):
    assert "triplewire.jsap.values.to_python_value" in list_public_names() == common_surface["python"].keys()


def test_surface_has_each_metric_of_the_bundled_alerts(common_surface):
    rules = (files("triplewire.conf") / "operations/alerts.yml").read_text(encoding="utf-8")
    names = {re.sub("_(bucket|sum|count)$", "", name) for name in re.findall(r"\btriplewire_\w+", rules)}
    metrics = {name for section, entries in common_surface.items() if section.startswith("metrics") for name in entries}
    assert names - metrics <= {"triplewire_certificate_remaining_seconds"}  # This one needs TLS.


@pytest.mark.parametrize("section", ["commands", "python", "settings", "http", "health", "metrics"])
def test_loss_of_an_entry_is_a_breaking_change(section):
    require_recordings()
    entries = NEWEST_RELEASE.read_surface()[section]
    remaining = dict(list(entries.items())[1:]) if isinstance(entries, dict) else entries[1:]
    assert not list_breaking_changes({section: entries}, {section: entries})
    assert list_breaking_changes({section: entries}, {section: remaining})


@pytest.mark.parametrize(
    ("function", "is_breaking"),
    [
        pytest.param(lambda a, b=1, c=2: (a, b, c), False, id="optional argument"),
        pytest.param(lambda a, b=1, *, c: (a, b, c), True, id="required argument"),
        pytest.param(lambda a, c=1: (a, c), True, id="name"),
        pytest.param(lambda a, b=2: (a, b), True, id="default"),
        pytest.param(lambda a, c=2, b=1: (a, b, c), True, id="order"),
        pytest.param(lambda a, /, b=1: (a, b), True, id="kind"),
    ],
)
def test_signature_may_only_gain_optional_arguments(function, is_breaking):
    old = {"python": {"f": describe_object(lambda a, b=1: (a, b))}}
    new = {"python": {"f": describe_object(function)}}
    assert bool(list_breaking_changes(old, new)) == is_breaking
