"""The generator of the tables, and their conversion to triples. A row is a dict of its columns."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import date, timedelta
from decimal import Decimal
from functools import cache
from itertools import count, product
from random import Random

_NATIONS_BY_REGION = {
    "AFRICA": ["ALGERIA", "ETHIOPIA", "KENYA", "MOROCCO", "MOZAMBIQUE"],
    "AMERICA": ["ARGENTINA", "BRAZIL", "CANADA", "PERU", "UNITED STATES"],
    "ASIA": ["INDIA", "INDONESIA", "JAPAN", "CHINA", "VIETNAM"],
    "EUROPE": ["FRANCE", "GERMANY", "ROMANIA", "RUSSIA", "UNITED KINGDOM"],
    "MIDDLE EAST": ["EGYPT", "IRAN", "IRAQ", "JORDAN", "SAUDI ARABIA"],
}
_NATIONS = [nation for nations in _NATIONS_BY_REGION.values() for nation in nations]
_ASKED_NATIONS = ["BRAZIL", "CANADA", "INDIA", "FRANCE", "GERMANY", "SAUDI ARABIA"]
_COLORS = ["forest", "green", *(f"color{number}" for number in range(90))]
_BRANDS = [f"Brand#{maker}{line}" for maker, line in product("12345", repeat=2)]
_TYPE_WORDS = (
    ["STANDARD", "SMALL", "MEDIUM", "LARGE", "ECONOMY", "PROMO"],
    ["ANODIZED", "BURNISHED", "PLATED", "POLISHED", "BRUSHED"],
    ["TIN", "NICKEL", "BRASS", "STEEL", "COPPER"],
)
_TYPES = list(map(" ".join, product(*_TYPE_WORDS)))
_CONTAINER_WORDS = (["SM", "LG", "MED", "JUMBO", "WRAP"], ["CASE", "BOX", "BAG", "JAR", "PKG", "PACK", "CAN", "DRUM"])
_CONTAINERS = list(map(" ".join, product(*_CONTAINER_WORDS)))
_SEGMENTS = ["AUTOMOBILE", "BUILDING", "FURNITURE", "MACHINERY", "HOUSEHOLD"]
_PRIORITIES = ["1-URGENT", "2-HIGH", "3-MEDIUM", "4-NOT SPECIFIED", "5-LOW"]
_INSTRUCTIONS = ["DELIVER IN PERSON", "COLLECT COD", "NONE", "TAKE BACK RETURN"]
_MODES = ["REG AIR", "AIR", "RAIL", "SHIP", "TRUCK", "MAIL", "FOB"]
_FIRST_DAY, _TODAY, _DAY_COUNT = date(1992, 1, 1), date(1995, 6, 17), 2405
_SUPPLIERS_PER_PART = 4
TRIPLES_PER_ORDER = 72  # on average, with its share of the other tables

# The columns that identify a row. Other columns with the same names, after their prefixes, become links.
KEY_COLUMNS = {
    "region": ["r_regionkey"],
    "nation": ["n_nationkey"],
    "supplier": ["s_suppkey"],
    "customer": ["c_custkey"],
    "part": ["p_partkey"],
    "partsupp": ["ps_partkey", "ps_suppkey"],
    "orders": ["o_orderkey"],
    "lineitem": ["l_orderkey", "l_linenumber"],
}
_TABLES_BY_KEY = {columns[0][2:]: table for table, columns in KEY_COLUMNS.items() if len(columns) == 1}


class Wholesaler:
    """The tables for some number of orders.

    Few rows of a small dataset would match the questions. So with the probability `bias`, a value is one that a
    question asks for.

    With `next_order_key`, the orders below that key are stored elsewhere, and the tables have no orders or items.
    """

    def __init__(self, order_count: int, bias: float = 0, *, next_order_key: int | None = None) -> None:
        self._random = Random(0)
        self._bias = bias
        self._order_keys = count(next_order_key or 0)
        self._supplier_count = max(order_count // 150, 20)
        self.tables = {
            "region": [{"r_regionkey": key, "r_name": name} for key, name in enumerate(_NATIONS_BY_REGION)],
            "nation": [
                {"n_nationkey": key, "n_name": name, "n_regionkey": key // 5} for key, name in enumerate(_NATIONS)
            ],
            "supplier": list(map(self._draw_supplier, range(self._supplier_count))),
            "customer": list(map(self._draw_customer, range(order_count // 10))),
            "part": list(map(self._draw_part, range(order_count * 2 // 15))),
        }
        self.tables["partsupp"] = [offer for part in self.tables["part"] for offer in self._draw_offers(part)]
        if next_order_key is None:
            orders = [self.draw_order() for _ in range(order_count)]
            for table in ("orders", "lineitem"):
                self.tables[table] = [row for order in orders for row in order[table]]

    def draw_order(self) -> dict[str, list[dict]]:
        """Return the rows of a new order and of its items, by table."""
        random = self._random
        key, day = next(self._order_keys), _FIRST_DAY + timedelta(random.randrange(_DAY_COUNT))
        is_large = random.random() < self._bias / 20
        items = [self._draw_item(key, line, day, is_large) for line in range(7 if is_large else random.randint(1, 7))]
        statuses = {item["l_linestatus"] for item in items}
        order = {
            "o_orderkey": key,
            "o_custkey": random.randrange(len(self.tables["customer"]) * 2 // 3),  # the others never order
            "o_orderstatus": statuses.pop() if len(statuses) == 1 else "P",
            "o_totalprice": sum(item["l_extendedprice"] for item in items),
            "o_orderdate": day,
            "o_orderpriority": random.choice(_PRIORITIES),
            "o_shippriority": 0,
            "o_comment": "special packing requests" if random.random() < 0.01 else f"order {key}",
        }
        return {"orders": [order], "lineitem": items}

    def _choose(self, values, asked_values):
        return self._random.choice(asked_values if self._random.random() < self._bias else values)

    def _draw_amount(self, least, most):
        return Decimal(self._random.randint(least * 100, most * 100)).scaleb(-2)

    def _draw_company(self, prefix, name):
        nation_key = _NATIONS.index(self._choose(_NATIONS, _ASKED_NATIONS))
        return {
            f"{prefix}_name": name,
            f"{prefix}_address": f"{self._random.randrange(1000)} Market Street",
            f"{prefix}_nationkey": nation_key,
            f"{prefix}_phone": f"{nation_key + 10}-{self._random.randrange(10**9)}",
            f"{prefix}_acctbal": self._draw_amount(-999, 9999),
            f"{prefix}_comment": "Customer has Complaints" if self._random.random() < 0.1 else f"about {name}",
        }

    def _draw_supplier(self, key):
        return {"s_suppkey": key} | self._draw_company("s", f"Supplier#{key:09}")

    def _draw_customer(self, key):
        segment = self._random.choice(_SEGMENTS)
        return {"c_custkey": key, "c_mktsegment": segment} | self._draw_company("c", f"Customer#{key:09}")

    def _draw_part(self, key):
        brand = self._choose(_BRANDS, ["Brand#23"])
        return {
            "p_partkey": key,
            "p_name": " ".join(self._choose(_COLORS, _COLORS[:4]) for _ in range(5)),
            "p_mfgr": f"Manufacturer#{brand[-2]}",
            "p_brand": brand,
            "p_type": self._choose(_TYPES, ["ECONOMY ANODIZED STEEL", "PROMO PLATED BRASS"]),
            "p_size": self._choose(range(1, 51), [3, 15]),
            "p_container": self._choose(_CONTAINERS, ["MED BOX"]),
            "p_retailprice": self._draw_amount(900, 2000),
        }

    def _draw_offers(self, part):
        for supplier_key in self._random.sample(range(self._supplier_count), _SUPPLIERS_PER_PART):
            yield {
                "ps_partkey": part["p_partkey"],
                "ps_suppkey": supplier_key,
                "ps_availqty": self._random.randint(1, 9999),
                "ps_supplycost": self._draw_amount(1, 1000),
            }

    def _draw_item(self, order_key, line, order_day, is_large):
        random = self._random
        offer, quantity = random.choice(self.tables["partsupp"]), random.randint(40 if is_large else 1, 50)
        ship_day = order_day + timedelta(random.randint(1, 121))
        receipt_day = ship_day + timedelta(random.randint(1, 30))
        return {
            "l_orderkey": order_key,
            "l_linenumber": line,
            "l_partkey": offer["ps_partkey"],
            "l_suppkey": offer["ps_suppkey"],
            "l_quantity": quantity,
            "l_extendedprice": quantity * self.tables["part"][offer["ps_partkey"]]["p_retailprice"],
            "l_discount": Decimal(random.randint(0, 10)).scaleb(-2),
            "l_tax": Decimal(random.randint(0, 8)).scaleb(-2),
            "l_returnflag": random.choice("RA") if receipt_day <= _TODAY else "N",
            "l_linestatus": "O" if ship_day > _TODAY else "F",
            "l_shipdate": ship_day,
            "l_commitdate": order_day + timedelta(random.randint(30, 90)),
            "l_receiptdate": receipt_day,
            "l_shipinstruct": self._choose(_INSTRUCTIONS, ["DELIVER IN PERSON"]),
            "l_shipmode": self._choose(_MODES, ["AIR", "MAIL"]),
        }


def generate_triples(order_count: int) -> Iterator[str]:
    """Yield the triples of `Wholesaler(order_count)` as pieces of Turtle, with only one order in memory at a time."""
    wholesaler = Wholesaler(order_count, next_order_key=0)
    for table, rows in wholesaler.tables.items():
        for row in rows:
            yield "".join(format_triples({table: [row]}))
    for _ in range(order_count):
        yield "".join(format_triples(wholesaler.draw_order()))


def format_triples(tables: dict[str, list[dict]]) -> list[str]:
    """Return a line of Turtle for each value. A foreign key such as `l_partkey` becomes the link `:l_part`."""
    lines = []
    for table, rows in tables.items():
        for row in rows:
            subject = f":{table}{'_'.join(str(row[column]) for column in KEY_COLUMNS[table])}"
            for column, value in row.items():
                if link := _format_link(table, column):
                    lines.append(f"{subject} {link}{value} .\n")
                else:
                    lines.append(f"{subject} :{column} {_format_literal(value)} .\n")
    return lines


@cache
def _format_link(table, column):
    """Return the predicate of a foreign key and the start of its object, or None for another column."""
    prefix, name = column.split("_")
    target = _TABLES_BY_KEY.get(name, table)
    return None if target == table else f":{prefix}_{target.removesuffix('s')} :{target}"


def _format_literal(value):
    if isinstance(value, date):
        return f'"{value}"^^xsd:date'
    return f'"{value}"' if isinstance(value, str) else str(value)
