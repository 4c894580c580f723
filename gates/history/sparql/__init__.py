"""Queries that read histories with SERVICE.

    ?room ex:floor 2
    SERVICE h:meters { [] h:key ?room ; h:from "now-7d" ; h:increase ?kwh }

Theory of operation. Such a *clause* means the table that the same read of /history returns, joined at the clause's
place. The scheduler passes each query that may have one to `runner`, which takes four steps:

1. `clauses` finds the clauses, and turns each into the parameters of a read. `shifted_times` speeds up their joins.
2. `narrowing` builds a *keys query* from the patterns around a clause. Its results include each key that can affect the
   answer, so no others need to be read.
3. The histories are read, each from one snapshot.
4. The query is evaluated like any other, with the rows in place of the clauses (`broker/sparql/tables.py`).

An update can arrive between steps 2 and 4. So step 4 first repeats the keys queries on its own snapshot of the dataset.
If a keys query now returns an additional key, the runner starts again. The last attempt reads all keys.
"""
