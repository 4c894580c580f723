"""Released datasets contain these IRIs, so none may change."""

from pyoxigraph import NamedNode

from triplewire.broker.model import alarm_terms


def test_terms_of_a_rule():
    rule, alarm_prefix, *properties = alarm_terms.RuleTerms.from_name("hot")
    assert (rule.value, alarm_prefix) == ("urn:triplewire:alarms:hot", "urn:triplewire:alarms:hot:")
    names = ["openFor", "pendingFor", "pendingSince", "pendingValue", "pendingUnit", "noticedAt"]
    names += ["pendingRow", "lateFor", "lateFrom", "lateUntil"]
    assert properties == [NamedNode(f"urn:triplewire:alarms:hot#{name}") for name in names]


def test_terms_of_an_alarm():
    names = ["Alarm", "rule", "about", "since", "value", "unit", "seenAt", "seenBy", "clearedAt", "endedAt"]
    names += ["missingSince", "seenBeforeMissing", "seenWhileMissing", "openAlarm", "storedIn", "defaultGraph", "late"]
    terms = {value for value in vars(alarm_terms).values() if isinstance(value, NamedNode)}
    assert terms >= {NamedNode(f"urn:triplewire:{name}") for name in names}
