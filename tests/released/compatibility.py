"""The rules that decide which differences between two surfaces would break a program. Additions break none."""

from __future__ import annotations

import re
from collections.abc import Iterator


def list_breaking_changes(old: dict, new: dict) -> list[str]:
    """Describe each difference by which the surface `new` would break a program that was written for `old`."""
    changes = []
    for section, entries in old.items():
        if section == "commands":
            section_changes = _compare_entries(entries, new[section], _compare_commands)
        elif section == "python":
            section_changes = _compare_entries(entries, new[section], _compare_objects)
        elif section == "settings":
            section_changes = _compare_entries(entries, new[section], _compare_exactly)
        elif section.startswith("websocket"):
            section_changes = _compare_entries(
                dict(enumerate(entries)), dict(enumerate(new[section])), _compare_exactly
            )
        else:
            section_changes = _compare_contents(entries, new[section])
        changes += [f"{section}: {change}" for change in section_changes]
    return changes


def _compare_entries(old: dict, new: dict, compare) -> Iterator[str]:
    for name, entry in old.items():
        if name not in new:
            yield f"{name} is gone"
            continue
        for change in compare(entry, new[name]):
            yield f"{name}: {change}"


def _compare_exactly(old, new) -> Iterator[str]:
    if old != new:
        yield f"was {old!r}, and is now {new!r}"


def _compare_contents(old, new) -> Iterator[str]:
    """Compare JSON values whose objects and lists may grow."""
    if isinstance(old, dict):
        yield from _compare_entries(old, new, _compare_contents)
    elif isinstance(old, list):
        yield from (f"{item} is gone" for item in old if item not in new)
    else:
        yield from _compare_exactly(old, new)


def _compare_commands(old: dict, new: dict) -> Iterator[str]:
    # Arguments may be renamed, and an optional one may follow them.
    old_shape = re.sub(r"[^\[\]. ]+", "X", old["arguments"])
    new_shape = re.sub(r"[^\[\]. ]+", "X", new["arguments"])
    if new_shape not in {old_shape, f"{old_shape} [X]", f"{old_shape} [X]..."}:
        yield f"the arguments were {old['arguments']}, and are now {new['arguments']}"

    old_options = {name: option for option in old["options"] for name in option["names"]}
    new_options = {name: option for option in new["options"] for name in option["names"]}
    yield from _compare_entries(old_options, new_options, _compare_options)
    for name, option in new_options.items():
        if option["required"] and not old_options.get(name, {}).get("required"):
            yield f"{name} is now required"


def _compare_options(old: dict, new: dict) -> Iterator[str]:
    fixed_properties = {key: old[key] for key in ("value", "default", "variable")}
    yield from _compare_entries(fixed_properties, new, _compare_exactly)
    if new["choices"]:
        yield from _compare_contents(old["choices"], new["choices"])


def _compare_objects(old: dict, new: dict) -> Iterator[str]:
    if old["kind"] != new["kind"]:
        yield from _compare_exactly(old["kind"], new["kind"])
        return
    if old.get("async") != new.get("async"):
        yield "is no longer a coroutine" if old["async"] else "is now a coroutine"
    if old.get("parameters") is not None and new.get("parameters") is not None:
        yield from _compare_parameters(old["parameters"], new["parameters"])
    if old["kind"] == "class":
        yield from (f"no longer derives from {base}" for base in old["above"] if base not in new["above"])
        yield from _compare_entries(old["members"], new["members"], _compare_objects)


def _compare_parameters(old: list, new: list) -> Iterator[str]:
    """Check that every valid call is still valid, and means the same."""
    for name, kind, default in old:
        yield from _compare_parameter(name, kind, default, new)

    old_order = [name for name, kind, _ in old if kind.startswith("POSITIONAL")]
    new_order = [name for name, kind, _ in new if kind.startswith("POSITIONAL")]
    if new_order[: len(old_order)] != old_order:
        yield f"the positional arguments were {old_order}, and are now {new_order}"

    old_names = {name for name, _, _ in old}
    for name, kind, default in new:
        if name not in old_names and default is None and not kind.startswith("VAR_"):
            yield f"the new argument {name} is required"


def _compare_parameter(name: str, kind: str, default: str | None, new: list) -> Iterator[str]:
    new_kinds = {new_name: new_kind for new_name, new_kind, _ in new}
    new_defaults = {new_name: new_default for new_name, _, new_default in new}
    if kind.startswith("VAR_"):
        if kind not in new_kinds.values():
            yield f"the variable arguments {name} are gone"
    elif name not in new_kinds:
        if kind == "POSITIONAL_ONLY" or "VAR_KEYWORD" not in new_kinds.values():
            yield f"the argument {name} is gone"
    else:
        if new_kinds[name] not in {kind, "POSITIONAL_OR_KEYWORD"}:
            yield f"the argument {name} was {kind}, and is now {new_kinds[name]}"
        if default is not None and new_defaults[name] != default:
            yield f"the default of {name} was {default}, and is now {new_defaults[name] or 'missing'}"
