"""The parser of the graph names in settings, permissions and options.

| spelling | meaning |
|---|---|
| `http://example.org/site` | That IRI. |
| `ex:site`, if `ex` is declared | The prefixed name, as in SPARQL. |
| `ex:site`, otherwise | The IRI with the scheme `ex`. |
| `<ex:site>` | The IRI between the brackets, whatever is declared. |

A prefixed name is usually a valid IRI too, and a dataset can have a graph of that name. This module calls that IRI the
name's *literal* meaning. A setting that selects graphs matches both meanings. One that needs a single graph expands
the prefix, and the broker warns if the other graph exists.
"""

from __future__ import annotations

from collections.abc import Mapping

from pyoxigraph import NamedNode


def find_prefix(name: str) -> str | None:
    """Return the prefix of a name, whether it is declared or not. Return None if the name cannot have one."""
    prefix, colon, local_name = name.partition(":")
    # Vocabularies do declare a prefix called `http`, but a local name cannot start with a slash.
    if not colon or name.startswith("<") or local_name.startswith("//") or prefix == "urn":
        return None
    return prefix


def has_undeclared_prefix(name: str, prefixes: Mapping[str, str]) -> bool:
    """Check whether a name looks like a prefixed name rather than an IRI, but its prefix is not declared."""
    prefix = find_prefix(name)
    return prefix is not None and prefix not in prefixes and prefix != "tag" and name.count(":") == 1


def describe_undeclared_prefix(name: str) -> str:
    """Return the warning about a name in the settings for which `has_undeclared_prefix` is true."""
    return f'{name} is taken as an IRI; declare its prefix in [sparql.prefixes], or write "<{name}>" if that is meant'


def expand_graph_name(name: str, prefixes: Mapping[str, str]) -> str:
    """Expand a declared prefix, or remove angle brackets. Return the name unchanged if that gives no absolute IRI."""
    iri = name
    prefix = find_prefix(name)
    if prefix is not None and prefix in prefixes:
        local_name = name[len(prefix) + 1 :]
        iri = prefixes[prefix] + local_name.replace("\\", "")  # SPARQL 1.1, 19.8: PN_LOCAL_ESC
    elif name.startswith("<") and name.endswith(">"):
        iri = name[1:-1]
    return iri if is_absolute_iri(iri) else name


def find_literal_meaning(name: str, prefixes: Mapping[str, str]) -> str | None:
    """Return a name itself if it has a declared prefix and is also a valid IRI. Otherwise return None."""
    if expand_graph_name(name, prefixes) != name and is_absolute_iri(name):
        return name
    return None


def list_meanings(name: str, prefixes: Mapping[str, str]) -> list[str]:
    """Return the result of `expand_graph_name`, followed by the literal meaning if the name has one."""
    meanings = [expand_graph_name(name, prefixes)]
    if literal_iri := find_literal_meaning(name, prefixes):
        meanings.append(literal_iri)
    return meanings


def parse_graph_iri(name: str, prefixes: Mapping[str, str]) -> str:
    """Return the IRI of the one graph that a name stands for.

    Raises:
        ValueError: The name is neither an absolute IRI nor a name with a declared prefix.
    """
    iri = expand_graph_name(name, prefixes)
    if not is_absolute_iri(iri):
        raise ValueError(f"{name!r:.200} is neither an absolute IRI nor a name with a declared prefix")
    return iri


def is_absolute_iri(text: str) -> bool:
    """Check whether a text, without angle brackets, is a valid IRI with a scheme."""
    try:
        NamedNode(text)
    except ValueError:
        return False
    return True
