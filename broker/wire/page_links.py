"""The signs by which a page of another server's JSON API shows that more pages follow."""

from __future__ import annotations

import re

_LINK_PATTERN = re.compile(r'<([^<>]*+)>((?>[^,"<]|"[^"]*+")*+)')
_LINK_PARAMETER_PATTERN = re.compile(r';\s*+([^\s=;]++)\s*+=\s*+(?:"([^"]*+)"|([^\s;]*+))')
_NEXT_LINK_MEMBERS = ("@iot.nextLink", "@odata.nextLink")
_TOTAL_MEMBERS = ("numberMatched", "@iot.count", "@odata.count")


def find_next_link_in_header(header: str) -> str | None:
    """Return the target of the link with the relation `next` in a Link header (RFC 8288), if there is one."""
    for target, parameters in _LINK_PATTERN.findall(header):
        for name, quoted, unquoted in _LINK_PARAMETER_PATTERN.findall(parameters):
            if name.lower() == "rel" and "next" in (quoted or unquoted).lower().split():
                return str(target)
    return None


def find_next_link(page: object) -> str | None:
    """Return the link to the next page from parsed JSON of an OGC API, SensorThings or OData, if there is one."""
    if not isinstance(page, dict):
        return None
    targets = [page.get(name) for name in _NEXT_LINK_MEMBERS]
    if isinstance(links := page.get("links"), list):
        next_links = [link for link in links if isinstance(link, dict) and link.get("rel") == "next"]
        next_links.sort(key=lambda link: "json" not in str(link.get("type", "json")))  # each format may have a link
        targets += [link.get("href") for link in next_links]
    return next((target for target in targets if target and isinstance(target, str)), None)


def find_total(page: object) -> int | None:
    """Return the number of elements on all pages together, if the parsed JSON of a page states it."""
    if not isinstance(page, dict):
        return None
    return next((total for name in _TOTAL_MEMBERS if isinstance(total := page.get(name), int)), None)
