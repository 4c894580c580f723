"""The files of an on-disk store: opening, checking, migrating, exchanging and restoring them.

`StoreDraft` (store_draft.py) is a store while it is being filled.
"""
