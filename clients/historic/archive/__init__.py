"""The archive: a journal stored as Parquet files, with queries and rollups over it."""
