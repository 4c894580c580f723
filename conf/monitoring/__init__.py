"""Monitoring example from section 5.4 of the SEPA paper, which turns raw MQTT messages into semantic observations.

::

    topics_manager   ADD_OBSERVATION ---->  broker  ----> TOPICS                adapter
    adapter          UPDATE_VALUE ------->  broker  ----> OBSERVATIONS_VALUES   values, storing
    broker           when a value is five minutes old  ----> SILENT_OBSERVATIONS  silence
    storing          STORE_OBSERVATION -->  a second SPARQL endpoint, which keeps the history

Formats (`extended.formats`, see `formats.py`) extract named numbers from MQTT messages. A mapping
(`extended.semantic-mappings`) links such a name to an observation with a unit, location and label. The broker stores
the current value of each observation; the second endpoint stores every past value.

`monitoring.jsap` follows listing 18 of the paper, with these corrections:

- Every message causes a change. The listing's UPDATE_VALUE only replaces the number, so a repeated number would notify
  no subscriber and be missing from the history. Here UPDATE_VALUE also sets `sosa:resultTime` to a unique arrival time
  chosen by the adapter, and OBSERVATIONS_VALUES returns it as ?time. Retrying an update after a lost response is still
  harmless.
- STORE_OBSERVATION derives its IRIs from the observation and the time instead of STRUUID(), which makes it idempotent.
  It records when the value was read, not when it was stored.
- `IRI(CONCAT("arces-monitor:QuantityValue-", ...))` yields an IRI with the scheme arces-monitor, because prefixes are
  not expanded inside strings. The profile uses STR(monitor:), which is the namespace.
- `STR(NOW())` is a plain string, but the range of `time:inXSDDateTimeStamp` is xsd:dateTimeStamp, which
  requires a time zone. Times here have one.
- Instants are named in the application's namespace, not in W3C's OWL-Time namespace.
- Numbers are typed as xsd:decimal, or as xsd:double if they are very large, very small or written with an
  exponent. As plain literals, "9" would be greater than "10".
- ADD_OBSERVATION preserves an existing value: the quantity's IRI is derived from the observation's, and only the
  description is replaced. A mapping can be added again at any time, and an unchanged mapping causes no notification.
- REMOVE_OBSERVATION is new, and three braces that are missing from the printed listing are added.

Run `python -m triplewire.conf.monitoring all`, or one agent: `topics`, `adapter`, `values`, `silence` or `store`.
"""
