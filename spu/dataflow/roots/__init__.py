"""The roots of a plan's paths (`paths`): the terms at one end, from which an index searches.

The query only says which rules could give the roots. The data chooses among them: the rules and their searches are
tried when an instance starts, and again when an index has doubled. An index is a cache, which any write can load again.

| module | job |
|---|---|
| `rules` | Finds the rules that can give a path's roots. |
| `loading` | Chooses an instance's roots, and searches from them. |
| `state` | Holds the roots of a plan's instances, and applies a write to them. |
| `lifecycle` | Starts and ends the instances, and enforces the limits. |
"""
