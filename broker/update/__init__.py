"""Update planning: computing the quads that an update adds and removes, before anything is written.

Oxigraph does not report what an update changed, but subscriptions and the journal need the exact delta. Start reading
at planners.py. For a remote store, where no exact delta is available, possible_changes.py computes an upper bound.
"""
