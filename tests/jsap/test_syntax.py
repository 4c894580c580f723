"""The syntax check of a profile's queries and updates, which must not evaluate them."""

from __future__ import annotations

import socket
import threading

import pytest
from hypothesis import given
from hypothesis import strategies as st

from triplewire.broker.values.namespaces import XSD
from triplewire.jsap.check_entries import (
    find_query_syntax_error,
    find_update_syntax_error,
    is_valid_lexical_form,
    line_and_column,
)


@pytest.fixture
def listener():
    """Listen on a loopback port, and yield the port and the list of accepted connections."""
    connections = []

    def accept():
        while True:
            try:
                connection, address = server.accept()
            except OSError:
                return
            connections.append(address)
            connection.close()

    with socket.create_server(("127.0.0.1", 0)) as server:
        thread = threading.Thread(target=accept)
        thread.start()
        yield server.getsockname()[1], connections
        server.shutdown(socket.SHUT_RDWR)
    thread.join()


def test_syntax_check_finds_no_error_in_valid_queries_and_updates():
    assert find_query_syntax_error("SELECT * {<a> ?p ?o}") is None
    assert find_query_syntax_error("BASE <http://x/> PREFIX a: <b> ASK {a:b ?p ?o}") is None
    assert find_update_syntax_error("INSERT DATA {<a> <b> <c>} ; DROP ALL ;") is None
    assert find_update_syntax_error("BASE <http://x/> PREFIX a: <b> # so\nINSERT DATA {a:a <b> <c>}") is None
    assert find_update_syntax_error("") is None


def test_syntax_check_does_not_execute_the_update():
    assert find_update_syntax_error("CREATE GRAPH <g> ; CREATE GRAPH <g>") is None
    assert find_update_syntax_error("DROP GRAPH <none>") is None


def test_syntax_check_of_load_and_service_opens_no_connection(listener):
    port, seen = listener
    url = f"<http://127.0.0.1:{port}/>"
    assert find_update_syntax_error(f"LOAD {url}") is None
    assert find_update_syntax_error(f"LOAD SILENT {url} INTO GRAPH <g>") is None
    assert find_update_syntax_error(f"INSERT {{?s ?p ?o}} WHERE {{SERVICE {url} {{?s ?p ?o}}}}") is None
    for query in (
        "ASK {%s}",
        "SELECT * {%s} ORDER BY ?s",
        "SELECT (COUNT(*) AS ?n) {%s}",
        "DESCRIBE ?s {%s}",
    ):
        assert find_query_syntax_error(query % f"SERVICE {url} {{?s ?p ?o}}") is None
        assert find_query_syntax_error(query % f"SERVICE SILENT {url} {{?s ?p ?o}}") is None
        assert find_query_syntax_error(f"PREFIX ex: {url} " + query % "SERVICEex:a {?s ?p ?o}") is None
    assert seen == []


@pytest.mark.parametrize(
    ("text", "reason", "line", "column"),
    [
        ("SELECT * {?s ?p}", "expected", 1, 16),
        ("SELECT *\n{?s ?p ?o\n ?x}", "dot is missing", 3, 2),
        ('SELECT * {?s ?p "ვაიმეე" ?x ?y ?z}', "dot is missing", 1, 26),
        ("SELECT * {?s a:b ?o}", "a: is not declared", 1, 14),
        ("SELECT * {?s <http://[> ?o}", "IRI is not valid", 1, 14),
        ("FOO", "FOO", 1, 1),
        ("SELECT * {SERVICE <urn:s> {?s ?p}}", "expected", 1, 33),
        ("SELECT * {", "not closed", 1, 10),
    ],
)
def test_query_syntax_error_has_reason_line_and_column(text, reason, line, column):
    fault = find_query_syntax_error(text)
    assert reason in fault.reason
    assert line_and_column(text, fault.offset) == (line, column)


@pytest.mark.parametrize(
    ("text", "offset"),
    [
        ("INSERT DATA {<a> <b>}", 20),
        ("PREFIX a: <urn:a>\nINSERT DATA {a:a <b>}", 38),
        ("BASE <urn:x> BASE", 13),
        ("BASE <urn:x>\n# comment\nINSERT DATE {}", 30),
        ("INSERT DATA {<a> <b> <c>} ; FOO", 28),
        ("SELECT * {}", 0),
    ],
)
def test_update_syntax_error_has_the_offset_of_the_mistake_in_the_original_text(text, offset):
    assert find_update_syntax_error(text).offset == offset


@pytest.mark.parametrize(
    ("text", "reason", "offset"),
    [
        ("INSERT DATA {<a> <b> ?c} \n", "variables", 21),
        ("DELETE DATA {<a> <b> _:c}", "blank node", 21),
        ("INSERT DATA {_:b <p> 1} ; INSERT DATA {_:b <p> 2}", "blank node _:b", 39),
    ],
)
def test_variable_or_forbidden_blank_node_in_data_update_is_reported_at_its_offset(text, reason, offset):
    fault = find_update_syntax_error(text)
    assert reason in fault.reason
    assert fault.offset == offset


@pytest.mark.parametrize(
    ("form", "datatype", "expected"),
    [
        ("5", "integer", True),
        ("5.5", "integer", False),
        ("", "integer", False),
        ("2018-06-28T00:00:00", "dateTime", True),
        ("00:00", "dateTime", False),
        ('"\\\n', "dateTime", False),
        ("False", "boolean", False),
        ("whatever", "dateTimeStamp", True),
    ],
)
def test_lexical_form_is_checked_only_for_datatypes_that_oxigraph_casts(form, datatype, expected):
    assert is_valid_lexical_form(form, XSD + datatype) is expected


@given(st.text())
def test_syntax_check_never_raises_for_arbitrary_text(text):
    for fault in (find_query_syntax_error(text), find_update_syntax_error(text)):
        if fault is not None and fault.offset is not None:
            assert 0 <= fault.offset <= len(text)
            assert fault.reason


def test_too_deeply_nested_text_is_reported_with_the_limit_name():
    deep = "{" * 3000 + "?s ?p ?o" + "}" * 3000

    assert "(limits." in find_query_syntax_error(f"SELECT * {deep}").reason
    assert "(limits." in find_update_syntax_error(f"INSERT {{}} WHERE {deep}").reason
