"""Metadata of a data directory, stored in small files beside its journal and its store.

An *epoch* identifies each opening of a journal, so that followers notice when a leader has lost its last records
(epochs.py).
"""
