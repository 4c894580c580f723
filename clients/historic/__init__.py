"""Bulk import of sensor files with Spark, and the Parquet archive of a broker's journal.

This package needs the extra `spark`. No other package imports pyspark, and here only the modules that run on
Spark do.
"""
