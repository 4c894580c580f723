"""A plain PySpark job for the file of `test_import_cost.py`. Arguments: `points` or `quads`, the file and a folder.

It writes the same readings, sorted and compressed, in the session that an import would get. It validates nothing, keeps
duplicates, and makes no report.
"""

import sys
from pathlib import Path

from triplewire.broker.values.namespaces import RDF, XSD
from triplewire.clients.historic.lexical import SOSA
from triplewire.clients.historic.spark.session import spark_session

BASE = "http://example.org/"
SUBJECT = f"'<{BASE}observation/' || station || '/' || name || '/' || replace(time, ':', '%3A') || '>'"
SENSOR = f"'<{BASE}sensor/' || station || '>'"
PROPERTY = f"'<{BASE}' || name || '>'"
VALUE = f"""'"' || string(value) || '"^^<{XSD}double>'"""
OBJECT_BY_PREDICATE = {
    f"{RDF}type": f"'<{SOSA}Observation>'",
    f"{SOSA}hasSimpleResult": VALUE,
    f"{SOSA}madeBySensor": SENSOR,
    f"{SOSA}observedProperty": PROPERTY,
    f"{SOSA}resultTime": f"""'"' || time || '"^^<{XSD}dateTime>'""",
}
TEXT_BY_KIND = {
    "points": f"concat_ws('\t', {SENSOR}, {PROPERTY}, time, {VALUE})",
    "quads": " || '\n' || ".join(
        f"subject || ' <{iri}> ' || {term} || ' .'" for iri, term in OBJECT_BY_PREDICATE.items()
    ),
}


def main(kind, file, out):
    with Path(file).open() as lines:
        names = next(lines).strip().split(",")[2:]
        spark = spark_session("local[*]", "plain", value_count=len(names) * sum(1 for _ in lines))
    schema = "station string, time timestamp, " + ", ".join(f"{name} double" for name in names)
    rows = spark.read.csv(file, schema, header=True).repartition(spark.sparkContext.defaultParallelism, "station")
    rows = rows.selectExpr("station", """date_format(time, "yyyy-MM-dd'T'HH:mm:ss'Z'") time""", *names)
    readings = rows.unpivot(["station", "time"], names, "name", "value").sortWithinPartitions("station", "name", "time")
    texts = readings.selectExpr("*", f"{SUBJECT} subject").selectExpr(TEXT_BY_KIND[kind])
    texts.write.option("zlib.compress.level", "BEST_SPEED").text(out, compression="gzip")


if __name__ == "__main__":
    main(*sys.argv[1:])
