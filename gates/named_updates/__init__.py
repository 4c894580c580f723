"""Named updates: SPARQL updates in the settings (`[updates.NAME]`), which clients run with their own values.

A call becomes an ordinary `Update` at the broker that receives it, so the core needs no knowledge of named updates.
That `Update` also carries the patterns of `refuse` with the call's values (`refusals.py`), which the store evaluates.

A caller with the right `run` gets a *trusted* update, which is planned with the rights to all graphs. That is safe
because the operator has written the text, and because a call cannot redirect the update to other graphs:

- Each value becomes exactly one term of its declared type (`values.py`). An optional value or a list becomes any
  number of such terms, and may stand only where an absent value matches nothing (`value_uses.py`).
- Each graph is a constant, the caller, or a value that is checked against the caller's own rights. No variable is the
  address of LOAD or SERVICE (`text_checks.py`).
- The update still carries the graphs that the caller may read. As for any update, the response has only the counts,
  quads and violations of those graphs. The gate withholds error descriptions that could quote others (`errors.py`).

After the idempotency check, the store plans each pattern of `refuse` as a trial update that is never written
(`broker/update/refusals.py`). If only the version of a pattern in which failed comparisons count as true has a match,
the rule cannot decide, and stops the call (`broker/update/refusal_patterns.py`).
"""
