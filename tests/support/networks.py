"""Generated graphs for rules and paths: a power grid with switches, and packages that depend on each other."""

from __future__ import annotations

from collections import defaultdict
from random import Random

PROLOGUE = "PREFIX : <http://example.org/>\n"
# As in CIM, a terminal links a piece of equipment to a node. The recursive pattern comes first, which is worst.
SUPPLY_RULES = f"""{PROLOGUE}
CONSTRUCT {{ ?node :fedBy ?source }} WHERE {{ ?source a :Source . ?terminal :equipment ?source ; :node ?node }}
CONSTRUCT {{ ?next :fedBy ?source }} WHERE {{
  ?node :fedBy ?source .
  ?one :node ?node ; :equipment ?equipment .
  ?other :equipment ?equipment ; :node ?next
  FILTER NOT EXISTS {{ ?equipment :open true }}
}}
"""
WITHOUT_POWER = f"""{PROLOGUE}
SELECT ?customer {{ ?customer a :Customer . ?terminal :equipment ?customer ; :node ?node
  FILTER NOT EXISTS {{ ?node :fedBy ?source }} }}
"""
# The same question as a path. A path cannot test the equipment that it passes, so a rule infers the links that conduct.
LINK_RULES = f"""{PROLOGUE}
CONSTRUCT {{ ?node :link ?next }} WHERE {{
  ?one :node ?node ; :equipment ?equipment .
  ?other :equipment ?equipment ; :node ?next
  FILTER(?node != ?next)
  FILTER NOT EXISTS {{ ?equipment :open true }}
}}
"""
CUSTOMERS = "?customer a :Customer . ?terminal :equipment ?customer ; :node ?node"
FROM_SOURCE = "?source a :Source . ?outlet :equipment ?source ; :node/:link* ?node"
WITHOUT_POWER_BY_PATH = f"{PROLOGUE}SELECT ?customer {{ {CUSTOMERS} FILTER NOT EXISTS {{ {FROM_SOURCE} }} }}"
CONTENT_RULES = f"""{PROLOGUE}
CONSTRUCT {{ ?image :contains ?package }} WHERE {{ ?image :installs ?package }}
CONSTRUCT {{ ?image :contains ?library }} WHERE {{ ?image :contains ?package . ?package :dependsOn ?library }}
"""


class Grid:
    """Areas of a source and three feeders. With ten laterals on each, an area has 9,300 nodes and 3,000 customers.

    Open ties join the ends of some laterals.

    Attributes:
        equipment: The class and the nodes of each piece of equipment.
        open_switches: The switches that conduct nothing.
    """

    # The switches that feed one customer, a hundred, and the first area.
    ONE_CUSTOMER, ONE_LATERAL, ONE_AREA = "drop0_1_0_0", "switch0_1_0", "main0"

    def __init__(self, area_count, lateral_count=10):
        self._rng = Random(1)
        self.equipment = {}
        ends = []
        for area in range(area_count):
            self.equipment[f"source{area}"] = "Source", [f"high{area}"]
            self.equipment[f"main{area}"] = "Switch", [f"high{area}", f"bus{area}"]
            for feeder in range(3):
                trunk = f"bus{area}"
                for number in range(lateral_count):
                    lateral = f"{area}_{feeder}_{number}"
                    trunk = self._add_trunk(lateral, trunk)
                    ends.append(self._add_lateral(lateral, trunk))
        ties = {f"tie{number}": ("Switch", self._rng.sample(ends, 2)) for number in range(len(ends) // 3)}
        self.equipment |= ties
        self.open_switches = set(ties)

    def _add_trunk(self, lateral, node):
        for span in range(10):
            self.equipment[f"span{lateral}_{span}"] = "Line" if span else "Switch", [node, f"trunk{lateral}_{span}"]
            node = f"trunk{lateral}_{span}"
        return node

    def _add_lateral(self, lateral, trunk):
        poles = [f"tap{lateral}"]
        self.equipment[f"switch{lateral}"] = "Switch", [trunk, poles[0]]
        for number in range(100):
            home = f"{lateral}_{number}"
            self.equipment[f"line{home}"] = "Line", [self._rng.choice(poles[-4:]), f"pole{home}"]
            self.equipment[f"transformer{home}"] = "Transformer", [f"pole{home}", f"low{home}"]
            self.equipment[f"drop{home}"] = "Line" if number % 10 else "Switch", [f"low{home}", f"meter{home}"]
            self.equipment[f"home{home}"] = "Customer", [f"meter{home}"]
            poles.append(f"pole{home}")
        return poles[-1]

    def write_turtle(self):
        """Return the triples, without the prologue."""
        lines = []
        for name, (kind, nodes) in self.equipment.items():
            lines.append(f":{name} a :{kind} .")
            if kind == "Switch":
                lines.append(f":{name} :open {str(name in self.open_switches).lower()} .")
            lines += [f":{name}_T{number} :equipment :{name} ; :node :{node} ." for number, node in enumerate(nodes)]
        return "\n".join(lines)

    def toggle(self, switch):
        """Open or close a switch, and return the update for that."""
        self.open_switches ^= {switch}
        state = str(switch in self.open_switches).lower()
        old = f"{{ :{switch} :open ?old }}"
        return f"{PROLOGUE}DELETE {old} INSERT {{ :{switch} :open {state} }} WHERE {old}"

    def list_links(self):
        """Return each link between two nodes in both directions, with whether it is open."""
        pairs = [(name, nodes) for name, (_, nodes) in self.equipment.items() if len(nodes) == 2]
        return [(*ends, name in self.open_switches) for name, nodes in pairs for ends in (nodes, nodes[::-1])]

    def list_equipment(self, kind):
        """Return the names and the first nodes of the equipment of a class."""
        return [(name, nodes[0]) for name, (own_kind, nodes) in self.equipment.items() if own_kind == kind]

    def find_customers_without_power(self):
        neighbors = defaultdict(list)
        for node, other, is_open in self.list_links():
            neighbors[node] += [] if is_open else [other]
        live = [node for _, node in self.list_equipment("Source")]
        seen = set(live)
        for node in live:
            live += set(neighbors[node]) - seen
            seen.update(neighbors[node])
        return {name for name, node in self.list_equipment("Customer") if node not in seen}


def write_packages(count=60_000):
    """Return Turtle for packages that depend mostly on a few popular ones, with some cycles, and for 500 images."""
    rng = Random(2)
    links = {(number, int(number ** rng.random()) - 1) for number in range(1, count) for _ in range(5)}
    for number in rng.sample(range(count - 1), 60):
        links |= {(number, number + 1), (number + 1, number)}
    lines = [f":p{package} :dependsOn :p{library} ." for package, library in sorted(links)]
    lines += [f":image{number} :installs :p{rng.randrange(count)} ." for number in range(500) for _ in range(10)]
    return "\n".join(lines)
