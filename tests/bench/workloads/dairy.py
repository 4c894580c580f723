"""The piping of a dairy, shaped like queries on ASHRAE 223P models: nested equipment, and paths through ports."""

from __future__ import annotations

from .workload import Workload, delete_resource, insert, replace, toggle

QUERIES = {
    "thermometers": """SELECT ?instrument ?variable {
        ?instrument a/rdfs:subClassOf* :Instrument ; :measures ?variable . ?variable :quantity :temperature }""",
    "instruments_in_lines": """SELECT ?line ?instrument {
        ?line a/rdfs:subClassOf* :Line ; :includes* ?part . ?part :outlet? ?place . ?instrument :mountedAt ?place }""",
    "downstream_of_lines": """SELECT DISTINCT ?line ?machine {
        ?line a :Line ; (:outlet/:pipe/^:pipe/^:inlet)* ?machine }""",
    "instruments_with_places": """SELECT ?instrument ?place ?quantity ?unit {
        ?instrument a/rdfs:subClassOf* :Instrument ; :measures ?variable . ?variable :quantity ?quantity
        OPTIONAL { ?instrument :mountedAt ?place } OPTIONAL { ?variable :unit ?unit } }""",
    "machines_by_hall": """SELECT ?hall ?machine ?class {
        ?hall a :Hall ; :encloses ?bay . ?machine :standsIn ?bay ; a ?class . ?class rdfs:subClassOf* :Machine }""",
}
_SUBCLASSES = {
    "Asset": ["Machine", "Instrument", "Line"],
    "Machine": ["Pump", "Vessel"],
    "Vessel": ["Tank", "Separator"],
    "Instrument": ["Thermometer", "Manometer"],
}


class Dairy(Workload):
    """Production lines of two skids with four machines each, which are piped in a row."""

    update_kind_count = 6

    def __init__(self, triple_count: int) -> None:
        self._line_count = triple_count // 155
        super().__init__("dairy", QUERIES)

    def generate_statements(self):
        for parent, children in _SUBCLASSES.items():
            yield from (f":{child} rdfs:subClassOf :{parent}" for child in children)
            yield from (f":{parent}{model} rdfs:subClassOf :{parent}" for model in range(25))
        for line in range(self._line_count):
            yield f":hall{line // 4} a :Hall ; :encloses :bay{line}"
            yield f":line{line} a :Line ; :includes :skid{2 * line}, :skid{2 * line + 1} ; :outlet :supply{line}"
            yield f":supply{line} a :Port ; :pipe :pipe{line}_0"
        for machine in range(8 * self._line_count):
            line, position = divmod(machine, 8)
            yield f":skid{machine // 4} :includes :machine{machine}"
            yield f":machine{machine} a {self.random.choice([':Pump', ':Tank', ':Separator'])} ; :standsIn :bay{line}"
            yield f":machine{machine} :inlet :inlet{machine} ; :outlet :outlet{machine}"
            yield f":inlet{machine} a :Port ; :medium :milk ; :pipe :pipe{line}_{position}"
            yield f":outlet{machine} a :Port ; :medium :milk ; :pipe :pipe{line}_{position + 1}"
            yield f":pipe{line}_{position} a :Pipe"
            yield self._format_instrument(machine, machine)

    def generate_round(self, number):
        machine_count, line = 8 * self._line_count, number // 2 % self._line_count
        first, second, third = self.random.sample(range(machine_count), 3)
        yield insert(self._format_instrument(machine_count + number, first))
        yield replace(f":variable{first}", ":value", self.random.randrange(100))
        yield replace(f":instrument{second}", ":mountedAt", f":outlet{third}")
        yield replace(f":machine{second}", ":standsIn", f":bay{line}")
        yield delete_resource(f":instrument{third}")
        yield toggle(number, f":inlet{8 * line + 4} :pipe :pipe{line}_4")

    def _format_instrument(self, number, machine):
        kind, quantity, unit = self.random.choice(
            [(":Thermometer", ":temperature", ":celsius"), (":Manometer", ":pressure", ":bar")]
        )
        place = self.random.choice([":machine", ":outlet"])
        return (
            f":instrument{number} a {kind} ; :mountedAt {place}{machine} ; :measures :variable{number} . "
            f":variable{number} :quantity {quantity} ; :unit {unit} ; :value 4"
        )
