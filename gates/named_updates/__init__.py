"""Named updates: texts in the settings, which clients run with values of their own (`[updates.NAME]`).

A call becomes an ordinary `Update` at the broker that receives it, so nothing behind the gate knows its name.

A caller with the right `run` gets a *trusted* update, which is planned with the rights to all graphs. That is safe
because the operator has written the text, and because a call cannot change which graphs it touches:

- Each value becomes exactly one term of its declared type (`values.py`).
- Each graph is a constant, the caller, or a value that is checked against the caller's own rights. No variable is the
  address of LOAD or SERVICE (`text_checks.py`).
- The update still carries the graphs that the caller may read. They limit the counts, quads and violations in the
  response, as for any update, and the gate withholds the descriptions of other errors (`gates/sparql/update.py`).
"""
