"""Alarms: each section `[alarms.NAME]` is a *rule*, which expands to triggers and a retention policy.

`rule.py` checks the section, `query.py` parses its SPARQL, and `transitions.py` writes the triggers.
Start reading at `transitions.py`. `late/` judges the readings that the triggers never see.

`running.py` reports on those triggers under the rule's name. `rule_set.py` holds the rules in force, and when one is
edited or removed, it writes the changes that `stored.py` computes. `broker/model/alarm_terms.py` has the stored names.
"""
