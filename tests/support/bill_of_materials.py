"""A seeded bill of materials with shared parts, and its costs by a plain recursion."""

from __future__ import annotations

from decimal import Decimal
from functools import cache
from random import Random

PROLOGUE = "PREFIX : <http://example.org/>\n"
COST_RULE = f"""{PROLOGUE}
CONSTRUCT {{ ?whole :cost ?sum }} WHERE {{
  SELECT ?whole (SUM(?qty * ?cost) AS ?sum) {{
    ?whole :line [ :part ?part ; :qty ?qty ] .
    ?part :price|:cost ?cost
  }} GROUP BY ?whole
}}"""
PRODUCT_COSTS = f"{PROLOGUE} SELECT ?product ?cost {{ ?product a :Product ; :cost ?cost }}"
_ASSEMBLIES_PER_LEVEL = [500, 1000, 2000, 3000, 4000, 4500, 5000]
_BOUGHT_PART_COUNT = 30_000
_SCREW_COUNT = 20
_LINES_PER_DOCUMENT = 32_000


class BillOfMaterials:
    """50,000 parts in 8 levels, times `scale`. A fifth of the assemblies has one of a few screws.

    Attributes:
        lines: For each assembly, the quantity of each of its parts.
        prices: Those of the bought parts.
    """

    def __init__(self, scale=1.0):
        rng = Random(2)
        levels = [
            [f"a{depth}_{number}" for number in range(int(count * scale))]
            for depth, count in enumerate(_ASSEMBLIES_PER_LEVEL)
        ]
        bought = [f"p{number}" for number in range(int(_BOUGHT_PART_COUNT * scale))]
        self.products = levels[0]
        self.screws = bought[:_SCREW_COUNT]
        self.lines = {}
        for level, lower_level in zip(levels, [*levels[1:], []], strict=True):
            for assembly in level:
                parts = {rng.choice(bought) for _ in range(rng.randint(2, 4))}
                if rng.random() < 0.2:
                    parts.add(rng.choice(self.screws))
                if lower_level:
                    parts |= {rng.choice(lower_level) for _ in range(rng.randint(1, 3))}
                self.lines[assembly] = {part: rng.choice([1, 1, 1, 2, 2, 4]) for part in sorted(parts)}
        self.prices = {part: Decimal(rng.randint(1, 5000)) / 100 for part in bought}

    def list_lines(self):
        return [(whole, part, qty) for whole, parts in self.lines.items() for part, qty in parts.items()]

    def write_documents(self):
        """Return the triples as several documents in Turtle, with the parts before their assemblies."""
        texts = [f":{product} a :Product ." for product in self.products]
        texts += [f":{part} :price {price:.2f} ." for part, price in self.prices.items()]
        for whole, part, qty in reversed(self.list_lines()):
            texts.append(f":{whole} :line :{whole}-{part} . :{whole}-{part} :part :{part} ; :qty {qty} .")
        starts = range(0, len(texts), _LINES_PER_DOCUMENT)
        return [PROLOGUE + "\n".join(texts[start : start + _LINES_PER_DOCUMENT]) for start in starts]

    def find_rare_part(self, product):
        """Return a part at the lowest level below a product, other than a screw."""
        assembly = product
        while subassemblies := [part for part in self.lines[assembly] if part in self.lines]:
            assembly = subassemblies[0]
        return next(part for part in self.lines[assembly] if part not in self.screws)

    def raise_price(self, part):
        """Change the price of a part, and return the update for that."""
        self.prices[part] += 1
        insertion = f"INSERT DATA {{ :{part} :price {self.prices[part]:.2f} }}"
        return f"{PROLOGUE} DELETE WHERE {{ :{part} :price ?old }} ; {insertion}"

    def compute_costs(self):
        """Return the cost of each assembly."""

        @cache
        def compute_cost(part):
            if part in self.prices:
                return self.prices[part]
            return sum(qty * compute_cost(each) for each, qty in self.lines[part].items())

        return {assembly: compute_cost(assembly) for assembly in self.lines}
