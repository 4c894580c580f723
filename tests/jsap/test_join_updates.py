"""Concatenation of several updates into one request."""

from __future__ import annotations

import pytest
from pyoxigraph import Store

from triplewire.broker.errors import ProfileError
from triplewire.jsap.join_updates import join_update_texts


def test_joined_updates_keep_their_own_prefixes_and_blank_nodes():
    store = Store()
    store.update(
        join_update_texts(
            [
                "PREFIX a: <urn:1#> INSERT DATA { _:b a:p 1, 'a:p' } ; # a:p",
                "PREFIX a: <urn:2#> INSERT DATA { _:b a:p\\,q 2 } ; INSERT DATA { _:c a:p 3 }",
                " ",
                "PREFIX a: <urn:1#> DELETE { ?s a:p 1 } WHERE { ?s a:p 1 }",
            ]
        )
    )
    assert sorted((quad.predicate.value, quad.object.value) for quad in store) == [
        ("urn:1#p", "a:p"),
        ("urn:2#p", "3"),
        ("urn:2#p,q", "2"),
    ]
    assert len({quad.subject for quad in store}) == 3


def test_update_with_base_cannot_be_joined():
    with pytest.raises(ProfileError, match="BASE"):
        join_update_texts(["BASE <urn:a> INSERT DATA { <x> <y> 1 }"])
