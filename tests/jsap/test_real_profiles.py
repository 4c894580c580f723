"""The profiles of SEPA's applications all load, and `check` reports their real mistakes."""

from __future__ import annotations

import pytest
from support.requirements import JSAP_DATA
from support.syntax_errors import key_phrase

from triplewire.jsap import Profile, check
from triplewire.jsap.check_entries import (
    find_query_syntax_error,
    find_update_syntax_error,
    make_sample_binding_values,
)

FILES = sorted(path.relative_to(JSAP_DATA).as_posix() for path in JSAP_DATA.rglob("*.jsap"))

pytestmark = pytest.mark.needs_data("jsap")

WRONG = {
    "error: updates.WRONG.sparql, line 1, column 39: expected",
    "error: queries.WRONG.sparql, line 1, column 45: expected",
}
INCLUDED_WRONG = {
    "error: updates.WRONG.sparql, line 1, column 38: expected",
    "error: queries.WRONG.sparql, line 1, column 46: expected",
}
NO_HOST = "warning: host: missing; queries and updates have no address to be sent to"


def _undeclared_sepa_prefix_errors(*places):
    return {f"error: {place}, line 1, column {column}: the prefix sepa: is not declared" for place, column in places}


def _datatype_case_warnings(*places):
    message = "XSD has no datatype DateTime; did you mean xsd:dateTime?"
    return {f"warning: {place}.datatype: {message}" for place in places}


def _variable_in_data_errors(*places):
    return {
        f"error: updates.{name}.sparql, line 1, column {column}: cannot have variables: {variable}"
        for name, column, variable in places
    }


EXPECTED = {
    "chat.jsap": set(),
    "explorer.jsap": {
        NO_HOST,
        *(
            f"error: updates.___DASHBOARD_UPDATE_LITERAL_BNODE{which}.forcedBindings.subject: "
            "SPARQL can't name a blank "
            "node: _:sample would match any term; give the node an IRI, or find it by its properties"
            for which in ("", "_DEFAULT")
        ),
    },
    # Two of the three files of include/ are parts: they have neither host nor namespaces.
    "include/queries.jsap": {
        NO_HOST,
        *(wrong for wrong in INCLUDED_WRONG if "queries" in wrong),
        *_undeclared_sepa_prefix_errors(("queries.RANDOM.sparql", 43), ("queries.RANDOM1.sparql", 43)),
    },
    "include/sepatest.jsap": INCLUDED_WRONG,
    "include/updates.jsap": {
        NO_HOST,
        *(wrong for wrong in INCLUDED_WRONG if "updates" in wrong),
        *_undeclared_sepa_prefix_errors(
            ("updates.VAIMEE.sparql", 33), ("updates.RANDOM.sparql", 33), ("updates.RANDOM1.sparql", 33)
        ),
    },
    "irrigation.jsap": {
        *_variable_in_data_errors(
            ("ADD_METEO_LOCATION", 410, "?sensorId"),
            ("SET_BULK_RECORD_COUNT", 78, "?count"),
            ("uploadCriteriaSensorData", 100, "?sensorId"),
            ("https://tools.vaimee.com/updates#bridge", 20, "?g"),
        ),
        *_datatype_case_warnings(
            "updates.UPDATE_UNIT_SENSOR_TIME.forcedBindings.time",
            "updates.UPDATE_UNIT_SENSOR_TYPE.forcedBindings.sensorType",
            "updates.uploadBulkHistory.forcedBindings.time",
            "updates.uploadCriteriaSensorData.forcedBindings.time",
            "updates.uploadForecast.forcedBindings.time",
            "updates.uploadForecast.forcedBindings.ptime",
            "updates.uploadHistory.forcedBindings.time",
            "queries.getCriteriaHistory.forcedBindings.time",
        ),
        "warning: updates.ADD_METEO_LOCATION.forcedBindings.time.value: '00:00' is not a value of xsd:dateTime",
        "warning: updates.SET_FLAG.forcedBindings.date.value: 'vaimee:Place' is not a value of xsd:date",
        "warning: updates.SET_BULK_FLAG.forcedBindings.meteo: ?meteo does not occur in the text",
        "warning: updates.uploadCriteriaSensorData.forcedBindings.time: ?time does not occur in the text",
        "error: queries.CROP.sparql, line 1, column 79: the prefix swamp2: is not declared; did you mean swamp?",
        "error: queries.CROP.sparql, line 1, column 102: the prefix agrovoc: is not declared",
        "error: queries.IRRIGATION_REQUESTS_BY_FIELD.sparql, line 1, column 132: the prefix swamp2: is not declared; "
        "did you mean swamp?",
    },
    "localhost.jsap": {"warning: there are no updates and no queries"},
    "notifications.jsap": set(),
    "qudt.org.jsap": set(),
    "sepatest-old.jsap": {"warning: updates_with: unknown member; did you mean updates?", *WRONG},
    "sepatest.jsap": WRONG,
    "wikidata.federation.jsap": set(),
}


def test_table_of_expected_problems_covers_exactly_the_sample_profile_files():
    assert set(FILES) == set(EXPECTED)


@pytest.mark.slow
@pytest.mark.parametrize("name", FILES)
def test_profile_check_reports_exactly_the_known_mistakes_of_each_real_world_profile(name):
    assert {key_phrase(str(problem)) for problem in check(JSAP_DATA / name)} == EXPECTED[name]


@pytest.mark.quick_cases(4)
@pytest.mark.parametrize("name", FILES)
def test_profile_queries_and_updates_are_valid_with_sample_values_unless_check_objects(name):
    profile = Profile.load(JSAP_DATA / name)
    reported = {problem.path for problem in check(JSAP_DATA / name) if problem.severity == "error"}
    for kind, bind, fault in (
        ("updates", profile.update, find_update_syntax_error),
        ("queries", profile.query, find_query_syntax_error),
    ):
        for entry in getattr(profile, kind).values():
            if any(path.startswith(f"{entry.path}.forcedBindings.") for path in reported):
                continue  # it can't be bound
            syntax_fault = fault(bind(entry.id, make_sample_binding_values(entry, profile.namespaces)).sparql)
            assert (syntax_fault is not None) == (f"{entry.path}.sparql" in reported), (
                entry.id,
                syntax_fault,
            )


@pytest.mark.parametrize("name", FILES)
def test_every_query_and_update_has_an_endpoint_url_if_the_profile_has_a_host(name):
    profile = Profile.load(JSAP_DATA / name)
    if profile.host is not None:
        for query in profile.queries:
            assert profile.query_url(query).startswith(("http://", "https://"))
            assert profile.subscribe_url(query).startswith(("ws://", "wss://"))
        for update in profile.updates:
            assert profile.update_url(update).startswith(("http://", "https://"))


def test_real_chat_profile_gives_update_with_escaped_values_and_its_graphs_and_url():
    chat = Profile.load(JSAP_DATA / "chat.jsap")
    update = chat.update("SEND", text='"Ciao?" \\ ?text', sender="chat:Ann", receiver="chat:Bob")
    assert r'schema:text "\"Ciao?\" \\ ?text" ; schema:sender <http://wot.arces.unibo.it/chat#Ann>' in update.sparql
    assert update.using_graphs == ("http://wot.arces.unibo.it/chat",)
    assert chat.query("LOG_SENT").default_graphs == ("http://wot.arces.unibo.it/chat/log",)
    assert chat.subscribe_url("SENT") == "ws://localhost:9000/subscribe"


def test_real_profile_with_file_uri_includes_gets_the_included_queries_and_updates():
    profile = Profile.load(JSAP_DATA / "include" / "sepatest.jsap")
    assert set(profile.queries) == {"WRONG", "VAIMEE", "ALL", "RANDOM", "RANDOM1", "COUNT"}
    assert len(profile.updates) == 5
