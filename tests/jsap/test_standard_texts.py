"""The queries and updates of the W3C test suites stay valid when any one of their variables is bound."""

from __future__ import annotations

import pytest
from support.requirements import W3C_DATA

from triplewire.broker.errors import ProfileError
from triplewire.jsap import ForcedBinding, bind
from triplewire.jsap.check_entries import find_query_syntax_error, find_update_syntax_error
from triplewire.jsap.variable_scan import VariableRole, scan_variables

QUERIES, UPDATES = sorted(W3C_DATA.rglob("*.rq")), sorted(W3C_DATA.rglob("*.ru"))

pytestmark = pytest.mark.needs_data("w3c")


def _read_valid_texts(paths, find_fault):
    """Read the files whose syntax is valid. The suites also contain invalid ones."""
    texts = {path.read_text(encoding="utf-8", errors="replace") for path in paths}
    return sorted(text for text in texts if find_fault(text) is None)


def _is_assigned(text, name):
    return any(
        use.name == name and use.role is VariableRole.AS_OR_VALUES_TARGET for use in scan_variables(text).variable_uses
    )


def _try_bind(text, name, value):
    """Bind one variable of a text. Return None if the binding is rejected for an expected reason."""
    try:
        return bind(text, {name: ForcedBinding("uri")}, {name: value}, {})
    except ProfileError as error:
        if _is_assigned(text, name) or "subselect" in error.description:
            return None
        raise


@pytest.mark.slow
@pytest.mark.parametrize("value", ["urn:a", ["urn:a", "urn:b"]], ids=["one value", "several values"])
def test_w3c_query_stays_valid_after_binding_any_variable(value):
    texts = _read_valid_texts(QUERIES, find_query_syntax_error)
    assert len(texts) > 400
    for text in texts:
        for name in scan_variables(text).variable_names():
            bound = _try_bind(text, name, value)
            if bound is not None:
                assert find_query_syntax_error(bound) is None, bound


def test_w3c_update_stays_valid_after_binding_any_variable():
    texts = _read_valid_texts(UPDATES, find_update_syntax_error)
    assert len(texts) > 100
    for text in texts:
        for name in scan_variables(text).variable_names():
            if not _is_assigned(text, name):
                bound = bind(text, {name: ForcedBinding("uri")}, {name: "urn:a"}, {})
                assert find_update_syntax_error(bound) is None, bound
