# ruff: noqa: INP001 - not part of a package
"""Generation of the settings reference page from the comments in conf/broker.toml."""

from __future__ import annotations

import re
import typing
from dataclasses import dataclass, fields, is_dataclass
from itertools import groupby
from typing import TYPE_CHECKING

from markup import escape_markdown, render_table

from triplewire.broker.config import Config
from triplewire.broker.server.parts.table import PARTS

if TYPE_CHECKING:
    from pathlib import Path

_SECTION_LINE = re.compile(r"^\[([\w.]+)\]\s*(?:#\s*(.*))?$")
_SETTING_LINE = re.compile(r"""^(\w+) = ("[^"]*"|\[[^\]]*\]|\{[^}]*\}|[^\s#]+)\s*(?:#\s*(.*))?$""")
_GROUP_PREFIX = "## "  # starts a heading within a section
_RELOADABLE_SECTIONS = {field for part in PARTS for field in part.config_fields}

_INTRODUCTION = """# Settings

`triplewire config` prints a file with the common settings, and with `--complete` this whole list.
A setting can be given in several places; later ones take precedence:

1. its default
2. SEPA's `engine.jpar` and `endpoint.jpar`
3. the file of `triplewire serve --config FILE`
4. the environment: `TRIPLEWIRE_SCHEDULER__QUEUE_SIZE=10`
5. the command line: `--set scheduler.queue_size=10`

In a variable and after `--set`, write a list as `a,b`, or as in TOML: `--set 'sparql.load_hosts=["a", "b"]'`.

`triplewire config --config FILE --effective` prints the values in effect. It masks the logins and query values in
URLs, the paths and headers of feeds and webhooks, and a secret in place of its file's name. Read the result before you
share it: a key in SPARQL or in a webhook's `body` is printed as it is.

A setting has the type of its default. If that is a number without a point, the value must be a whole number, and
a list has strings. An unknown setting or an invalid value prevents startup.
The sections that are marked *Reloads* [change in a running broker](../run/changes.md); the others need a restart.
Names end with their unit: `_s` for seconds, `_bytes` for bytes, `_per_s` for a rate per second.

A file that a setting names is looked for in the working directory, and then beside the settings file. A directory, such
as `store.data`, is always relative to the working directory.

A duration, such as `max_age`, is one number with the unit `ms`, `s`, `m` (minutes), `h`, `d` or `w`, as in `1.5h`, or
is written in ISO 8601, as in `P30D`, `P1W` or `PT1H30M`. Options and URL parameters have the same spellings. Only a
history's `every` takes months and years (`P1M`, `1y`), because they have no fixed length.

A graph is named by its IRI or with a prefix from `[sparql.prefixes]`, as in `ex:site`. See
[Names, values and times](values.md)."""

_OTHER_TERMS = """## Other terms

Some settings and metrics have a word that differs from the manual's term:

| word | term |
|---|---|
| item | An event of a stream. |
| unit, as in `triplewire_units` | An SPU: the object that computes the changes of a subscribed query. |
| renewal of the dataset | Compaction. |
| away | Disconnected, but still able to resume a subscription. |
| kept, keep | Persistent, or not yet deleted. |
| silence | An idle timeout. |"""


@dataclass(frozen=True, slots=True)
class DocumentedSetting:
    """Setting parsed from one line of conf/broker.toml, with its default and comment."""

    section: str
    key: str
    default: str
    comment: str
    group: str


def settings_page(root: Path) -> str:
    """Render the settings reference as Markdown.

    Raises:
        ValueError: A line of conf/broker.toml cannot be parsed.
    """
    sections = _parse_sections((root / "conf" / "broker.toml").read_text(encoding="utf-8"))
    links = [f"[`{title}`](#{title.replace('.', '')})" for title, _, _ in sections]
    blocks = [_INTRODUCTION, f"Sections: {', '.join(links)}."]
    for title, comment, settings in sections:
        mark = " *Reloads.*" if {title, title.partition(".")[0]}.intersection(_RELOADABLE_SECTIONS) else ""
        blocks += [f"## `[{title}]`", f"{escape_markdown(_capitalize(comment))}.{mark}"]
        for group, members in groupby(settings, lambda setting: setting.group):
            if group:
                blocks.append(f"### {group}")
            blocks.append(render_table(("setting", "default", "meaning"), map(_render_cells, members)))
    blocks.append(_OTHER_TERMS)
    return "\n\n".join(blocks) + "\n"


def _parse_sections(text: str) -> list[tuple[str, str, list[DocumentedSetting]]]:
    sections: list[tuple[str, str, list[DocumentedSetting]]] = []
    group = ""
    for number, line in enumerate(text.splitlines(), 1):
        if line.startswith(_GROUP_PREFIX):
            group = line.removeprefix(_GROUP_PREFIX)
        if not line.strip() or line.startswith("#"):
            continue
        if match := _SECTION_LINE.match(line):
            sections.append((match.group(1), match.group(2) or "", []))
            group = ""
        elif match := _SETTING_LINE.match(line):
            key, default, comment = match.groups()
            sections[-1][2].append(DocumentedSetting(sections[-1][0], key, default, comment or "", group))
        else:
            raise ValueError(f"conf/broker.toml, line {number}: {line}")
    return sections


def _render_cells(setting: DocumentedSetting) -> tuple[str, ...]:
    meaning = escape_markdown(_capitalize(setting.comment))
    return f"`{setting.key}`", f"`{setting.default}`", meaning


def _capitalize(text: str) -> str:
    return text[:1].upper() + text[1:] if text and not text.startswith(("http", "`", "true:", "false:")) else text


def all_settings() -> set[str]:
    """Return `section.key` for every setting in broker/config, so that a test can check that all are documented."""
    hints = typing.get_type_hints(Config)
    return {
        f"{section.name}.{key.name}"
        for section in fields(Config)
        if is_dataclass(hints[section.name])
        for key in fields(hints[section.name])
    }
