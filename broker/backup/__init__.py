"""Backups of a broker, and the check and repair of the files beside its journal.

A backup runs in a process of its own, and does not pause the broker. It is consistent because of the order in which it
copies the journal and the *side files*, which are all other files (directory.py, side_files.py). A restore is such a
copy. To reach an earlier state, it appends one record that undoes the later ones, so that no sequence number is used
twice (`broker/journal/undo.py`).
"""
