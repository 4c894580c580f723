"""A benchmark of totals that rest on totals: a changed price in 50,000 parts, beside SQLite computing the costs again.

The broker has the default settings, so each update is synced. All figures are processor times.
"""

from __future__ import annotations

import json
import sqlite3
import time
from contextlib import closing
from decimal import Decimal
from statistics import median

import pytest
from bench.test_recursive_rules import measure, start
from support.bill_of_materials import COST_RULE, PRODUCT_COSTS, BillOfMaterials

pytestmark = pytest.mark.timeout(1800)

SQL = """WITH RECURSIVE needs(product, part, qty) AS (
        SELECT name, name, 1 FROM product
        UNION ALL SELECT product, line.part, needs.qty * line.qty FROM needs JOIN line ON whole = needs.part)
    SELECT product, SUM(qty * cents) FROM needs JOIN price USING (part) GROUP BY product"""


def load_sqlite(model):
    database = sqlite3.connect(":memory:")
    database.executescript(
        "CREATE TABLE line(whole, part, qty); CREATE INDEX lines ON line(whole, part, qty);"
        "CREATE TABLE price(part PRIMARY KEY, cents) WITHOUT ROWID; CREATE TABLE product(name)"
    )
    database.executemany("INSERT INTO line VALUES (?, ?, ?)", model.list_lines())
    database.executemany("INSERT INTO price VALUES (?, ?)", [(part, int(100 * n)) for part, n in model.prices.items()])
    database.executemany("INSERT INTO product VALUES (?)", [(product,) for product in model.products])
    return database


def time_sqlite(database):
    started_at = time.process_time()
    database.execute(SQL).fetchall()
    return (time.process_time() - started_at) * 1000


def change_price(broker, subscriber, model, part):
    """Return the cost of a change and the number of totals that it changes, and check the notification."""
    before = model.compute_costs()
    cost_ms = measure(broker, broker.update, model.raise_price(part))
    after = model.compute_costs()
    rows = subscriber.notification()["addedResults"]["results"]["bindings"]
    costs = {row["product"]["value"].rpartition("/")[2]: Decimal(row["cost"]["value"]) for row in rows}
    assert costs == {product: after[product] for product in model.products if after[product] != before[product]}
    return cost_ms, sum(after[assembly] != before[assembly] for assembly in after)


def test_changed_price(tmp_path):
    model = BillOfMaterials()
    with (
        closing(load_sqlite(model)) as database,
        start(tmp_path, COST_RULE) as broker,
        broker.connect_subscriber() as subscriber,
    ):
        load_ms = sum(measure(broker, broker.load_turtle, text.encode()) for text in model.write_documents())
        count = json.loads(broker.get("/health"))["inference"]["triples"]
        print(f"\nload with {count:,} totals: {load_ms:,.0f} ms, {broker.read_resident_mb():,.0f} MB")
        subscriber.subscribe(PRODUCT_COSTS)
        rare_parts = [model.find_rare_part(product) for product in model.products[:15]]
        for label, parts in (("a rare part", rare_parts), ("a screw", model.screws[:7])):
            samples = [(*change_price(broker, subscriber, model, part), time_sqlite(database)) for part in parts]
            cost_ms, total_count, sqlite_ms = map(median, zip(*samples, strict=True))
            print(
                f"{label}: {total_count:,} totals in {cost_ms:,.0f} ms, {cost_ms / sqlite_ms:.3f} of SQLite's "
                f"{sqlite_ms:,.0f} ms; the dearest {max(samples)[0]:,.0f} ms"
            )
