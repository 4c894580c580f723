"""The private attributes of PySpark that `spark/internals.py` relies on."""

import subprocess
import sys

import pyspark
import pytest
from pyspark.sql import functions as F

from triplewire.clients.historic.spark import internals


def assert_has_attribute(owner, name):
    """Fail with advice if a private attribute of PySpark no longer exists."""
    assert hasattr(owner, name), (
        f"PySpark {pyspark.__version__} has no attribute {name}: "
        "adapt clients/historic/spark/internals.py, or lower the version limit in pyproject.toml"
    )


@pytest.mark.parametrize("name", ["_active_spark_context", "_gateway"])
def test_spark_context_class_still_has_the_private_attributes_we_rely_on(name):
    assert_has_attribute(pyspark.SparkContext, name)


@pytest.mark.parametrize("name", ["_jvm", "_jsc", "_jsparkSession"])
def test_spark_session_still_has_the_private_attributes_we_rely_on(spark, name):
    assert_has_attribute(spark, name)


def test_pyspark_function_call_fills_our_cache_of_jvm_function_lookups(spark):
    F.soundex("name")
    cached_class = getattr(internals.get_jvm(spark), "org.apache.spark.sql.functions")
    assert set(vars(cached_class)) > {"_java_class"}, "PySpark no longer uses cache_function_lookups"


def test_spark_and_jvm_are_reported_as_running_while_a_session_exists(spark):
    assert internals.is_spark_running()
    assert internals.is_jvm_running()


def test_spark_is_not_running_in_a_new_process():
    code = f"from {internals.__name__} import is_spark_running; print(is_spark_running())"
    process = subprocess.run([sys.executable, "-P", "-c", code], capture_output=True, text=True, check=True)
    assert process.stdout == "False\n"
