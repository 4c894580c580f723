"""The routes on which administrators search the journal, and undo one of its records.

An *undo* takes back one record on a running broker, as a new update. Its plan is computed on a thread from that record
and the later ones, and not from the dataset. So a confirmation only names the last record that the preview knew
(`broker/journal/undo_plan.py`). Just before the write, the core takes out of the plan whatever has changed since that
record (`broker/update/undo.py`). Each record names its *author* (`broker/journal/authors.py`).
"""
