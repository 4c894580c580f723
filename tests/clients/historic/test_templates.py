"""Tests of the string template parser."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from triplewire.clients.historic.errors import MappingProblem
from triplewire.clients.historic.plan import ConstantTerm, SourceFieldReference, StringTemplate
from triplewire.clients.historic.references import parse_template


@pytest.mark.parametrize(
    ("text", "parts"),
    [
        (
            "http://example.com/{ID}/{Name}",
            ("http://example.com/", SourceFieldReference("ID"), "/", SourceFieldReference("Name")),
        ),
        ("{a}{b}", (SourceFieldReference("a"), SourceFieldReference("b"))),
        (r"\{\{ {ISO 3166} \}\}", ("{{ ", SourceFieldReference("ISO 3166"), " }}")),
        (r"a\\{b}", ("a\\", SourceFieldReference("b"))),
        (r"{$['\{Name\}']}", (SourceFieldReference("$['{Name}']"),)),
        ("{größe}", (SourceFieldReference("größe"),)),
    ],
)
def test_template_is_parsed_into_texts_and_references(text, parts):
    """See R2RML 7.3 for the braces and escapes."""
    assert parse_template(text, SourceFieldReference) == StringTemplate(parts)


def test_template_without_reference_is_a_constant():
    assert parse_template(r"a\{b\}", SourceFieldReference) == ConstantTerm("a{b}")


@pytest.mark.parametrize(
    "text", ["{{Name}}", "{Name", "Name}", r"{N\ame}", r"a\b", "{}", "{ }", r"{\\{Name\\}}", "{Name\\}"]
)
def test_malformed_template_is_rejected(text):
    with pytest.raises(MappingProblem, match="is not a valid template"):
        parse_template(text, SourceFieldReference)


@given(
    st.lists(
        st.text(max_size=6) | st.text(min_size=1, max_size=6).filter(str.strip).map(SourceFieldReference),
        max_size=6,
    )
)
def test_any_escaped_template_round_trips(parts):

    def escaped(text: str) -> str:
        return "".join(f"\\{c}" if c in "{}\\" else c for c in text)

    text = "".join(
        f"{{{escaped(part.name)}}}" if isinstance(part, SourceFieldReference) else escaped(part) for part in parts
    )
    result = parse_template(text, SourceFieldReference)
    again = (result.value,) if isinstance(result, ConstantTerm) else result.pieces
    assert [p for p in again if isinstance(p, SourceFieldReference)] == [
        p for p in parts if isinstance(p, SourceFieldReference)
    ]
    assert "".join(p if isinstance(p, str) else "\0" for p in again) == "".join(
        p if isinstance(p, str) else "\0" for p in parts
    )
