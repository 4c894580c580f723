"""Accessibility audits with axe-core, and screenshots in both themes."""

from __future__ import annotations

import os
from pathlib import Path

from support.pages import lasting_highlights, wait_for_animations

SCREENSHOTS = Path(__file__).parents[2] / "build" / "screenshots"
# The themes differ only in their colors, so the dark theme needs only these rules.
_COLOR_RULES = ["color-contrast", "link-in-text-block"]


def save_screenshots(page, name, **options):
    """Save a screenshot of the page in each theme, if the environment variable TRIPLEWIRE_SCREENSHOTS is set."""
    if not os.environ.get("TRIPLEWIRE_SCREENSHOTS"):
        return
    page.evaluate("document.getElementById('toast')?.replaceChildren()")
    SCREENSHOTS.mkdir(parents=True, exist_ok=True)
    with lasting_highlights(page):
        for theme in ("dark", "light"):
            page.emulate_media(color_scheme=theme)
            page.screenshot(path=SCREENSHOTS / f"{name}-{theme}.png", **options)


def find_violations(page, axe):
    """Audit the page in both themes, and return (theme, rule, description, selectors) for each violation."""
    if not page.evaluate("'axe' in window"):
        page.evaluate(axe)
    violations = []
    for theme, options in (("dark", {"runOnly": _COLOR_RULES}), ("light", {})):
        page.emulate_media(color_scheme=theme)
        wait_for_animations(page)
        report = page.evaluate("options => axe.run(document, options)", {"resultTypes": ["violations"], **options})
        violations += [
            (theme, violation["id"], violation["help"], [node["target"] for node in violation["nodes"]])
            for violation in report["violations"]
        ]
    return violations


def audit_on_desktop_and_phone(page, axe, name):
    """Assert that axe-core finds nothing and that nothing sticks out, in both sizes, and save screenshots."""
    desktop = page.viewport_size
    for size, suffix in ((desktop, ""), ({"width": 375, "height": 720}, "-phone")):
        page.set_viewport_size(size)
        save_screenshots(page, name + suffix)
        assert find_violations(page, axe) == []
        assert page.locator("main > section:not([hidden])").evaluate("node => node.scrollWidth <= node.clientWidth")
    page.set_viewport_size(desktop)
