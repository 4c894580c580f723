"""The dataset of the embedded store: an Oxigraph store, its journal, and its maintenance.

`Dataset` (dataset.py) applies deltas, and is the entry point for other packages. `open_dataset` (opening.py) creates
it. Each of these parts imports only those that follow it:

- maintenance/ runs the slow tasks, such as snapshots and compactions.
- copies/ keeps the on-disk store of a follower or a broker on Kafka.
- durability/ writes the journal and the snapshots, and flushes the on-disk store.
- `OxigraphStoreHolder` (current_store.py) holds the Oxigraph store and its locks.
- disk/ has the files of an on-disk store, and directory/ the other files of a data directory.
- costs/ estimates what writes and deleted quads cost.
- writes/ puts quads into Oxigraph.

Only the core writes. Syncs, snapshots and compactions run on other threads.

A broker can restart on a full disk. The new epoch is then stored just before the first record is appended, the disk
engine opens read-only (disk/read_only_store.py), and histories wait while the journal keeps their records
(`Part.postpone`). Pruning needs no new snapshot, so it also works while space is short.
"""
