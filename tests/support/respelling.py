"""Other spellings of a query or an update, all of which mean the same by the SPARQL standard."""

from __future__ import annotations

import re
from itertools import pairwise
from random import Random
from typing import NamedTuple

from triplewire.broker.sparql.lexer import tokens

_GAPS = [" ", " ", "  ", "\n", "\t", "\r\n", " # it's a <comment> with NOW() and \"{\n", "#\n"]
# Oxigraph orders the operands of a sum by their hash, so many names are needed. Some look like keywords.
# Fmt: skip.
_NAMES = [
    "t",
    "ts",
    "since",
    "ttl",
    "seen",
    "timeout",
    "now",
    "NOW",
    "from",
    "data",
    "order",
    "exists",
    "select",
    "graph",
    "a",
    "x1",
    "_v",
    "7",
    "é",
    "größe",
    "n",
    "m",
    "lifted0",
    "blank0",
]
_PREFIXES = ["n", "a", "true", "graph", "filter", "now", "from", "p.q", "é"]
_SPLIT_IRI = re.compile(r"<([a-z]+:[^\\]*[/#:])([A-Za-z0-9_]*)>")
_NAME_END = re.compile(r"[\w:.%?$@\\\u00b7\u0300-\u036f\u203f-\U000effff-]\Z")
_NAME_START = re.compile(r"[\w:\u0080-\U000effff]")
_JOINED_SYMBOLS = {"<<", ">>", "{|", "|}", "^^", "&&", "||", "!=", "<=", ">=", '""', "''"}


class Respelled(NamedTuple):
    text: str
    original_names: dict[str, str]  # of the variables, by their new names


def respell(text: str, rng: Random) -> Respelled:
    """Change white space, comments, keyword case, variable names, `?` and `$`, and prefixed and full IRIs."""
    atoms = _atoms(text)
    names = list(dict.fromkeys(atom[1:] for kind, atom in atoms if kind == "variable"))
    pool = [*_NAMES, *(f"v{number}" for number in range(len(names)))]
    renamed = dict(zip(names, rng.sample(pool, len(names)) if rng.random() < 0.7 else names, strict=True))
    atoms = _with_other_iris(atoms, rng)
    for index, (kind, atom) in enumerate(atoms):
        if kind == "variable":
            atoms[index] = (kind, rng.choice("??$") + renamed[atom[1:]])
        elif kind == "word" and atom != "a":
            atoms[index] = (kind, rng.choice([str.upper, str.lower, str.capitalize])(atom))
    tightness = rng.choice([0, 0, 0.5, 1])
    gaps = rng.choice([[" "], _GAPS])
    parts = [atoms[0][1]] if atoms else []
    for left, right in pairwise(atoms):
        is_joined = rng.random() < tightness and not _needs_space(left, right)
        parts += ("" if is_joined else rng.choice(gaps), right[1])
    return Respelled("".join(parts), {new: old for old, new in renamed.items()})


def _atoms(text):
    """List the tokens as (kind, text). A sign and its number are one."""
    atoms, previous = [], None
    for token in tokens(text):
        if (
            token.kind == "number"
            and previous
            and previous.text in {"+", "-"}
            and previous.end_offset == token.start_offset
        ):
            atoms[-1] = ("number", previous.text + token.text)
        else:
            atoms.append((token.kind, token.text))
        previous = token
    return atoms


def _with_other_iris(atoms, rng):
    """Write some prefixed names in full, and some IRIs with a new prefix."""
    to_full, to_prefixed = rng.choice([0, 0.5, 1]), rng.choice([0, 0.5, 1])
    used = {atom.partition(":")[0] for kind, atom in atoms if kind == "pname"}
    free = [prefix for prefix in _PREFIXES if prefix not in used]
    rng.shuffle(free)
    declared, added, result = {}, {}, []
    for index, (kind, atom) in enumerate(atoms):
        before = [text.upper() for _, text in atoms[max(0, index - 2) : index]]
        prefix, _, local = atom.partition(":")
        split = _SPLIT_IRI.fullmatch(atom) if kind == "iri" and "/." not in atom else None
        replacement = (kind, atom)
        if before[-1:] == ["PREFIX"]:
            namespace = atoms[index + 1][1]
            declared[prefix] = namespace[1:-1] if re.match(r"<[a-z]+:[^\\]*>", namespace) else None
        elif before[-1:] == ["BASE"] or before[:1] == ["PREFIX"]:
            pass
        elif kind == "pname" and declared.get(prefix) and rng.random() < to_full:
            replacement = ("iri", "<" + declared[prefix] + local.replace("\\", "") + ">")
        elif split and (split[1] in added or free) and rng.random() < to_prefixed:
            if split[1] not in added:
                added[split[1]] = free.pop()
            replacement = ("pname", f"{added[split[1]]}:{split[2]}")
        result.append(replacement)
    front = [[("word", "PREFIX"), ("pname", f"{name}:"), ("iri", f"<{iri}>")] for iri, name in added.items()]
    return [atom for declaration in front for atom in declaration] + result


def _needs_space(left, right):
    """Check whether two tokens could be read as other tokens without a space between them."""
    (left_kind, left_text), (_, right_text) = left, right
    if left_text[-1] + right_text[0] in _JOINED_SYMBOLS or (left_text, right_text) in {
        ("<<", "("),
        (")", ">>"),
    }:
        return True
    if left_text in {"+", "-", "."} and right_text[0] in "0123456789.":
        return True
    if right_text[0] in ".-":  # they can continue a name, a number or a language tag
        return left_kind in {"pname", "bnode", "lang", "word"} or (left_kind == "number" and right_text[0] == ".")
    if left_kind == "variable" and right_text[0] == ":":
        return False
    return bool(_NAME_END.search(left_text) and _NAME_START.match(right_text)) and left_text != "-"
