"""The journal: an ordered log on disk of every change to the dataset, from which any past state can be rebuilt.

::

    DIR/lock                               held by the single writing process
    DIR/journal/<first sequence>.twj       segments: a header, then records (segment.py, record.py)
    DIR/snapshots/<sequence>/              the full dataset: manifest.json, part-00000.nq.gz, ... (snapshot.py)

A record holds one `QuadDelta`: exactly the quads that an update added and removed. Replaying a record is therefore
idempotent, and a record can be undone. This allows writing a snapshot while updates continue, and rebuilding the
dataset of ten o'clock from a snapshot taken at noon.

Records are numbered from 1. A sequence number also denotes the dataset after that record; 0 is the initial dataset.

- `Journal` appends records (journal.py), and `JournalReader` reads them (reader.py).
- `take_snapshot` writes a snapshot and deletes obsolete files (snapshot_writer.py).
- `rebuild_dataset` reconstructs a past state, and `recover` loads that state into an empty store (recovery.py).
- `verify_data_directory`, `iter_journal_records` and `restore` serve the command line (inspection.py, backup.py).
  They take no lock and only read.

Blank nodes keep their labels throughout. Oxigraph's bulk loader would relabel them, so lines with a blank node go
through Oxigraph's parser instead.
"""
