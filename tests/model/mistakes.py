"""Edits of the settings that a reload must refuse. Each returns the section to blame, and the new settings."""

from __future__ import annotations

from .rdf import PROLOGUE

_ALWAYS_VIOLATED_SHAPE = ":Never sh:targetNode :x, :y ; sh:path :nothing ; sh:minCount 1 ."


def break_a_trigger(settings, directory):
    return "triggers", settings | {"triggers": settings["triggers"] | {"typo": {"update": "INSERT { :a :b"}}}


def add_unconfirmed_retention(settings, directory):
    policy = {"time_property": ":at", "max_age": "PT1S"}
    return "retention", settings | {"retention": settings["retention"] | {"eager": policy}}


def exceed_the_limit_of_results(settings, directory):
    """Fail only after the triples of any new rules have been computed."""
    (directory / "never.ttl").write_text(PROLOGUE + _ALWAYS_VIOLATED_SHAPE)
    return "validation", settings | {"validation": {"shapes": [str(directory / "never.ttl")], "max_results": 1}}


def record_an_unknown_function(settings, directory):
    """Fail only after the change of all derived graphs has been computed."""
    query = "SELECT * { ?key :count ?n BIND(:unknown(?n) AS ?value) }"
    history = {"query": query, "key": "key", "value": "value"}
    return "history", settings | {"history": settings["history"] | {"unknown": history}}


MISTAKES = (break_a_trigger, add_unconfirmed_retention, exceed_the_limit_of_results, record_an_unknown_function)
