"""Tests that the alert rules and the dashboard are valid and use metrics that the broker exports."""

from __future__ import annotations

import json
import re
from importlib.resources import files
from pathlib import Path

import httpx
import pytest
import yaml
from support.certificates import LocalAuthority
from support.following import wait_until_caught_up
from support.promtool import promtool
from support.running import RunningBroker
from support.subscriber import Subscriber
from support.validation import SENSOR_SHAPE, write_shapes
from support.value_histories import VALUES

from triplewire.broker.server.parts.table import ALL_COMPONENTS

OPERATIONS = files("triplewire.conf.operations")
DASHBOARD = json.loads(OPERATIONS.joinpath("grafana.json").read_text(encoding="utf-8"))
RULES = yaml.safe_load(OPERATIONS.joinpath("alerts.yml").read_text(encoding="utf-8"))["groups"][0]["rules"]
RULES_TEST = Path(__file__).with_name("alerts_test.yml")
BOOK = (Path(__file__).parents[2] / "docs" / "reference" / "health.md").read_text(encoding="utf-8")

PANELS = [panel for panel in DASHBOARD["panels"] if panel["type"] != "row"]
SHOWN = [target["expr"] for panel in PANELS for target in panel["targets"]]
_NAME = re.compile(r"\b(?:triplewire|process|python)_[a-z_]+\b")
_ROW = re.compile(r"^\| (`Triplewire.+`) \| (now|today|now, today) \| (.+) \|$", re.MULTILINE)
_LABEL = re.compile(r"\{[^}]*\}|\b(?:by|on) \([^)]*\)")


def metrics_of(expressions):
    return {name for text in expressions for name in _NAME.findall(_LABEL.sub("", text))}


@pytest.fixture(scope="module")
def shown(tmp_path_factory):
    """Collect the sample names exported by a leader and its follower that have a subscriber."""
    directory = tmp_path_factory.mktemp("data")
    policy = ("--set=retention.old.time_property=urn:at", "--set=retention.old.max_age=P1D")
    shapes = f"--set=validation.shapes={write_shapes(tmp_path_factory.mktemp('shapes'), SENSOR_SHAPE)}"
    input_ = ("--set=inputs.posts.receive=true", "--set=inputs.posts.update=INSERT DATA { <a:a> <a:b> 2 }")
    tls = LocalAuthority(tmp_path_factory.mktemp("tls")).settings()
    trigger = "--set=triggers.mark.update=INSERT { ?s <a:d> 1 } WHERE { ?s <a:c> ?o }"
    alarm = ("--set=alarms.a.query=SELECT * { ?s <a:c> ?o }", "--set=alarms.a.key=s", "--set=alarms.a.when=?o > 1")
    summary = "--set=summaries.copy.query=CONSTRUCT WHERE { ?s <a:c> ?o }"
    features = (*tls, shapes, *policy, *input_, trigger, *alarm, summary, "--set=inference.rules=rdfs-plus", *VALUES)
    leader = RunningBroker.start("--data", str(directory), *features, memory=False)
    follower = RunningBroker.start("--follow", leader.http, memory=False)
    try:
        with Subscriber(leader.ws) as subscriber:
            subscriber.subscribe("SELECT * { ?s <a:b> ?o }")
            update = {"update": "INSERT DATA { <a:a> <a:b> 1 }"}
            httpx.post(f"{leader.http}/update", data=update).raise_for_status()
            wait_until_caught_up(leader, follower)
            texts = [httpx.get(f"{broker.http}/metrics").text for broker in (leader, follower)]
    finally:
        follower.stop()
        leader.stop()
    return {line.split("{")[0].split(" ")[0] for text in texts for line in text.splitlines() if line[0] != "#"}


@pytest.mark.slow
def test_broker_exports_every_metric_in_alerts_and_dashboard(shown):
    """A misspelled metric would silence an alert or leave a panel empty."""
    asked = metrics_of([*(rule["expr"] for rule in RULES), *SHOWN])
    assert len(asked) > 50
    assert not asked - shown


def test_dashboard_shows_every_exported_metric_except_a_known_list_of_omissions(shown):
    left_out = {name for name in shown if name.startswith("triplewire_")} - metrics_of(SHOWN)
    left_out = {name for name in left_out if not name.endswith(("_count", "_sum"))}
    assert left_out == {
        "triplewire_build_info",
        "triplewire_uptime_seconds",
        "triplewire_units",
        "triplewire_input_elements_total",
        "triplewire_subscription_mistakes_total",
        "triplewire_losses_total",
        "triplewire_core_busy_seconds",
        "triplewire_certificate_remaining_seconds",
        "triplewire_deletions_behind_seconds",
        "triplewire_deletions_held_seconds",
        "triplewire_dataset_free_memory_bytes",
        "triplewire_dataset_renewals_total",
        "triplewire_journal_sequence",
        "triplewire_journal_first_sequence",
        "triplewire_journal_segments",
        "triplewire_journal_torn_bytes",
        "triplewire_journal_records_total",
        "triplewire_journal_snapshots_total",
        "triplewire_following_sequence",
        "triplewire_following_leader_sequence",
        "triplewire_following_snapshots_total",
        "triplewire_following_connections_total",
        "triplewire_streams",
        "triplewire_stream_loops_total",
        "triplewire_stream_items_kept",
        "triplewire_stream_items_unparsed_total",
        "triplewire_input_messages_set_aside",
        "triplewire_input_silence_seconds",
        "triplewire_inference_rules",
        "triplewire_inference_graphs",
        "triplewire_inferred_triples",
        "triplewire_inference_seconds_total",
        "triplewire_inference_background_total",
        "triplewire_inference_refused_total",
        "triplewire_alarm_runs_total",
        "triplewire_alarm_failures_total",
        "triplewire_alarm_invalid_rows",
        "triplewire_summary_runs_total",
        "triplewire_summary_failures_total",
        "triplewire_summary_triples",
        "triplewire_trigger_runs_total",
        "triplewire_trigger_solutions_total",
        "triplewire_trigger_solutions_waiting",
        "triplewire_trigger_solutions_remaining",
        "triplewire_trigger_failures_total",
        "triplewire_triggers_stopped",
        "triplewire_retention_times",
        "triplewire_retention_invalid_times",
        "triplewire_retention_subjects_total",
        "triplewire_retention_quads_total",
        "triplewire_retention_failures_total",
        "triplewire_retention_lag_seconds",
        "triplewire_history_points_total",
        "triplewire_history_updates_waiting",
        "triplewire_history_rows_skipped_total",
        "triplewire_history_points_deleted_total",
        "triplewire_history_failures_total",
        "triplewire_history_bytes",
        "triplewire_validation_results",
        "triplewire_validation_violations",
        "triplewire_validation_warnings",
        "triplewire_validation_skipped",
        "triplewire_validation_refused_total",
        "triplewire_validation_over_limit_total",
        "triplewire_validation_seconds_total",
        "triplewire_validation_background_total",
    }


def test_dashboard_has_selectable_data_source_and_no_overlapping_panels():
    assert DASHBOARD["schemaVersion"] >= 39
    variables = {each["name"]: each["type"] for each in DASHBOARD["templating"]["list"]}
    assert variables == {"datasource": "datasource", "job": "query", "instance": "query"}
    numbers = [panel["id"] for panel in DASHBOARD["panels"]]
    assert len(numbers) == len(set(numbers))
    taken = set()
    for panel in DASHBOARD["panels"]:
        at = panel["gridPos"]
        cells = {(x, y) for x in range(at["x"], at["x"] + at["w"]) for y in range(at["y"], at["y"] + at["h"])}
        assert at["x"] + at["w"] <= 24
        assert not cells & taken, panel["title"]
        taken |= cells
    for panel in PANELS:
        assert panel["title"]
        assert panel["description"]
        for source in (panel["datasource"], *(target["datasource"] for target in panel["targets"])):
            assert source == {"type": "prometheus", "uid": "${datasource}"}
        for target in panel["targets"]:
            assert 'job=~"$job", instance=~"$instance"' in target["expr"]


def test_dashboard_queries_are_valid_promql(tmp_path):
    rules = [
        {"record": f"panel:{number}", "expr": text.replace("$__rate_interval", "1m").replace("$", "")}
        for number, text in enumerate(SHOWN)
    ]
    path = tmp_path / "questions.yml"
    path.write_text(yaml.safe_dump({"groups": [{"name": "dashboard", "rules": rules}]}))
    status, output = promtool("check", "rules", str(path))
    assert (status, f"{len(rules)} rules found" in output) == (0, True), output


@pytest.mark.parametrize("what", [("rules", "alerts.yml"), ("config", "prometheus.yml")])
def test_promtool_accepts_alert_rules_and_configuration(what):
    kind, name = what
    status, output = promtool("check", kind, str(OPERATIONS.joinpath(name)))
    assert status == 0, output


@pytest.mark.slow
def test_prometheus_alert_rules_pass_their_promtool_unit_tests():
    """The cases are in alerts_test.yml."""
    status, output = promtool("test", "rules", str(RULES_TEST))
    assert (status, "SUCCESS" in output) == (0, True), output


def test_each_alert_rule_has_a_severity_a_summary_and_a_test_case_in_which_it_fires():
    tested = {
        case["alertname"]
        for test in yaml.safe_load(RULES_TEST.read_text(encoding="utf-8"))["tests"]
        for case in test["alert_rule_test"]
        if case.get("exp_alerts")
    }
    assert {rule["alert"] for rule in RULES} == tested
    for rule in RULES:
        assert rule["labels"]["severity"] in {"page", "ticket"}
        assert rule["annotations"]["summary"]


def test_docs_list_every_alert_with_its_severity():
    documented_alerts = []
    for names, how_soon, _ in _ROW.findall(BOOK):
        alerts, soon = re.findall(r"\w+", names), how_soon.split(", ")
        documented_alerts += zip(alerts, soon * (len(alerts) // len(soon)), strict=True)
    soon = {"page": "now", "ticket": "today"}
    assert documented_alerts == [(rule["alert"], soon[rule["labels"]["severity"]]) for rule in RULES]
    for _, _, advice in _ROW.findall(BOOK):
        assert len(advice) > 40


def test_documented_metrics_are_exported_by_broker(shown):
    named = set(re.findall(r"`((?:triplewire|process)_[a-z_]+)`", BOOK.partition("## Relays and trackers")[0]))
    assert named
    assert not named - shown - {name.removesuffix("_bucket") for name in shown if name.endswith("_bucket")}


def test_docs_say_what_to_do_about_exactly_the_problems_that_health_can_report():
    table = BOOK.split("## Failing components")[1].split("\n## ")[0]
    rows = re.findall(r"^\| (`.+?`) \| (.+) \|$", table, re.MULTILINE)[1:]
    assert sorted(name for names, _ in rows for name in re.findall(r"\w+", names)) == sorted(ALL_COMPONENTS)


def test_every_problem_that_health_can_report_raises_an_alert():
    patterns = [pattern for rule in RULES for pattern in re.findall(r'part=~?"([^"]+)"', rule["expr"])]
    covered = {name for pattern in patterns for name in pattern.split("|")}
    # These two have alerts on metrics of their own.
    assert {"triplewire_healthy", "triplewire_following_connected"} <= metrics_of(rule["expr"] for rule in RULES)
    assert covered | {"core", "leader"} == set(ALL_COMPONENTS)
