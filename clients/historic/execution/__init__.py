"""Execution of mapping plans as Spark SQL expressions that turn rows into quads."""
