"""Profiles that include other files."""

from __future__ import annotations

import json

import pytest

from triplewire.broker.errors import ProfileError
from triplewire.jsap.documents import (
    deep_merge,
    load_document_with_includes,
    merge_documents,
    resolve_includes,
)


@pytest.fixture
def write(tmp_path):
    """Return a function that writes profiles into one folder and returns the path of the first."""

    def write_files(**documents):
        for name, document in documents.items():
            path = tmp_path / f"{name}.jsap"
            path.write_text(json.dumps(document))
        return tmp_path / f"{next(iter(documents))}.jsap"

    return write_files


def test_included_file_overrides_scalars_entries_and_namespaces(write):
    path = write(
        parent={
            "include": ["child.jsap"],
            "host": "parent",
            "namespaces": {"a": "urn:1", "b": "urn:1"},
            "queries": {"A": {"sparql": "1", "forcedBindings": {}}, "B": {"sparql": "1"}},
            "sparql11protocol": {"port": 1, "query": {"path": "/1", "method": "GET"}},
        },
        child={
            "host": "child",
            "namespaces": {"b": "urn:2"},
            "queries": {"A": {"sparql": "2"}},
            "sparql11protocol": {"query": {"path": "/2"}},
        },
    )
    assert load_document_with_includes(path) == {
        "host": "child",
        "namespaces": {"a": "urn:1", "b": "urn:2"},
        "queries": {"A": {"sparql": "2"}, "B": {"sparql": "1"}},
        "sparql11protocol": {"port": 1, "query": {"path": "/2", "method": "GET"}},
    }


def test_graph_lists_of_included_files_are_united(write):
    path = write(
        parent={
            "#include": "child.jsap",
            "graphs": {"default_graph_uri": "urn:1", "using-graph-uri": ["urn:3"]},
        },
        child={"graphs": {"default-graph-uri": ["urn:1", "urn:2"], "named-graph-uri": "urn:4"}},
    )
    assert load_document_with_includes(path)["graphs"] == {
        "default-graph-uri": ["urn:1", "urn:2"],
        "using-graph-uri": ["urn:3"],
        "named-graph-uri": ["urn:4"],
    }


def test_extended_section_of_included_profile_is_deep_merged_with_lists_appended(write):
    path = write(
        parent={"include": "child.jsap", "extended": {"a": [1], "b": {"c": 1, "d": [1]}, "e": 1}},
        child={"extended": {"a": [2], "b": {"c": 2, "d": [2]}, "f": None}},
    )
    assert load_document_with_includes(path)["extended"] == {
        "a": [1, 2],
        "b": {"c": 2, "d": [1, 2]},
        "e": 1,
        "f": None,
    }
    assert merge_documents({"extended": [1]}, {"extended": [2]}) == {"extended": [1, 2]}


def test_later_and_nested_includes_take_precedence(write):
    path = write(
        parent={"include": ["one.jsap", "two.jsap"], "host": "parent", "x": 0},
        one={"include": "three.jsap", "host": "one", "x": 1},
        two={"host": "two"},
        three={"host": "three", "x": 3},
    )
    assert load_document_with_includes(path) == {"host": "two", "x": 3}


def test_file_included_twice_is_not_a_cycle(write):
    path = write(
        parent={"include": ["one.jsap", "two.jsap"]},
        one={"include": "base.jsap"},
        two={"include": "base.jsap"},
        base={"host": "base"},
    )
    assert load_document_with_includes(path) == {"host": "base"}


def test_include_accepts_relative_path_absolute_path_and_file_uri(tmp_path, write):
    folder = tmp_path / "sub dir"
    folder.mkdir()
    (folder / "child.ysap").write_text("include: ../base.jsap\nx: 1\n")
    for name in (
        "sub dir/child.ysap",
        "file:///sub%20dir/child.ysap",
        (folder / "child.ysap").as_uri(),
        str(folder / "child.ysap"),
    ):
        path = write(parent={"include": name}, base={"host": "base"})
        assert load_document_with_includes(path) == {"host": "base", "x": 1}, name


def test_include_with_file_uri_not_found_at_root_is_read_beside_the_including_file(write):
    """SEPA's own profiles use file:///queries.jsap for a file in the same folder."""
    assert load_document_with_includes(write(parent={"include": ["file:///child.jsap"]}, child={"host": "c"})) == {
        "host": "c"
    }


@pytest.mark.parametrize(
    ("name", "reason"),
    [
        ("none.jsap", "there is no file .*none.jsap to include"),
        ("file:///none.jsap", "there is no file .*none.jsap to include"),
        ("http://localhost/a.jsap", "not a file"),
        ("http://[", "not a valid file name"),
        ("a\0b", "there is no file"),
    ],
)
def test_missing_include_error_has_its_array_index(write, name, reason):
    path = write(parent={"include": ["child.jsap", name]}, child={})
    with pytest.raises(ProfileError, match=reason) as raised:
        load_document_with_includes(path)
    assert raised.value.path == "include[1]"


def test_include_cycle_error_lists_the_cycle(write):
    path = write(a={"include": "b.jsap"}, b={"include": "c.jsap"}, c={"include": "b.jsap"})
    with pytest.raises(ProfileError, match=r"itself: b\.jsap -> c\.jsap -> b\.jsap"):
        load_document_with_includes(path)


def test_too_deep_include_chain_is_rejected(write):
    files = {f"f{index}": {"include": f"f{index + 1}.jsap"} for index in range(30)}
    with pytest.raises(ProfileError, match="files deep"):
        load_document_with_includes(write(**files, f30={}))


def test_malformed_include_error_names_the_file(tmp_path, write):
    path = write(parent={"include": "child.jsap"})
    (tmp_path / "child.jsap").write_text("{")
    with pytest.raises(ProfileError, match=r"child\.jsap is not JSON"):
        load_document_with_includes(path)


def test_document_without_base_folder_cannot_include_files():
    """The document may be untrusted, so it must not read files."""
    with pytest.raises(ProfileError, match="cannot include 'x'") as raised:
        resolve_includes({"include": "x"}, None)
    assert raised.value.path == "include[0]"


def test_merging_an_object_with_an_array_is_an_error(write):
    path = write(parent={"include": "child.jsap", "queries": {}}, child={"queries": []})
    with pytest.raises(ProfileError, match="queries: cannot merge"):
        load_document_with_includes(path)


def test_deep_merge_does_not_modify_its_arguments():
    parent, child = {"a": {"b": [1]}}, {"a": {"c": 1, "b": [2]}}
    assert deep_merge(parent, child, append=True) == {"a": {"b": [1, 2], "c": 1}}
    assert (parent, child) == ({"a": {"b": [1]}}, {"a": {"c": 1, "b": [2]}})
