"""Power distribution in a data center, with Brick queries like Mortar's and HodDB's: class hierarchies and paths."""

from __future__ import annotations

from .workload import Workload, delete_resource, insert, replace, toggle

QUERIES = {
    "all_channels": """SELECT ?channel ?class ?series {
        ?channel a/rdfs:subClassOf* :Channel ; a ?class OPTIONAL { ?channel :series ?series } }""",
    "probes_of_a_class": "SELECT ?probe { ?probe a/rdfs:subClassOf* :InletProbe }",
    "current_and_limit": """SELECT ?device ?probe ?limit {
        ?probe a/rdfs:subClassOf* :CurrentProbe . ?limit a/rdfs:subClassOf* :CurrentLimit .
        ?device :channel ?probe, ?limit }""",
    "charge_and_bypass": """SELECT ?ups ?charge ?bypass {
        ?charge a/rdfs:subClassOf* :ChargeSwitch . ?bypass a/rdfs:subClassOf* :BypassSwitch .
        ?ups a/rdfs:subClassOf* :Ups ; :channel ?charge, ?bypass }""",
    "racks_of_strips": """SELECT ?strip ?rack ?probe {
        ?strip a/rdfs:subClassOf* :Strip ; :powers+ ?rack ; :channel ?probe . ?rack a :Rack .
        ?probe a/rdfs:subClassOf* :InletProbe }""",
    "strips_and_shelves": """SELECT ?strip ?shelf {
        ?strip a :Strip ; :powers+ ?rack . ?rack a :Rack . ?shelf a :Shelf ; :partOf ?rack }""",
    "strip_properties": "SELECT ?property ?value { ?strip a :Strip ; ?property ?value }",
    "probes_near_shelves": """SELECT DISTINCT ?probe ?shelf {
        ?shelf a :Shelf ; :partOf ?rack . ?rack a :Rack . ?strip a :Strip ; :powers+ ?rack .
        ?probe a/rdfs:subClassOf* :InletProbe { ?strip :channel ?probe } UNION { ?shelf :channel ?probe } }""",
    "downstream_of_each_ups": "SELECT ?ups ?load ?class { ?ups a :Ups ; :powers+ ?load . ?load a ?class }",
}
_SUBCLASSES = {
    "Channel": ["Probe", "Limit", "Switch"],
    "Probe": ["ThermalProbe", "CurrentProbe"],
    "ThermalProbe": ["InletProbe", "OutletProbe"],
    "InletProbe": ["UpperInletProbe"],
    "Limit": ["CurrentLimit"],
    "Switch": ["ChargeSwitch", "BypassSwitch"],
    "Device": ["Ups", "Strip"],
}


class DataCenter(Workload):
    """Power supplies that feed 20 strips each, with a rack for each strip, and many classes without instances."""

    update_kind_count = 6

    def __init__(self, triple_count: int) -> None:
        self._strip_count = triple_count // 30
        super().__init__("data_center", QUERIES)

    def generate_statements(self):
        for parent, children in _SUBCLASSES.items():
            yield from (f":{child} rdfs:subClassOf :{parent}" for child in children)
            for model in range(40):
                yield f":{parent}{model} rdfs:subClassOf :{parent}{model // 4 - 1 if model >= 4 else ''}"
        for ups in range(self._strip_count // 20 + 1):
            yield f":ups{ups} a :Ups"
            yield self._format_channel(f":ups{ups}", "ChargeSwitch")
            yield self._format_channel(f":ups{ups}", "BypassSwitch")
        for strip in range(self._strip_count):
            yield from self._generate_strip(strip, ups=strip // 20)

    def generate_round(self, number):
        first, second, third = self.random.sample(range(self._strip_count), 3)
        strip = number // 2
        yield insert(*self._generate_strip(self._strip_count + number, ups=first // 20))
        yield insert(self._format_channel(f":shelf{first}_0", "InletProbe"))
        yield replace(f":strip{second}_OutletProbe", "a", ":InletProbe")
        yield delete_resource(f":strip{third}_CurrentProbe")
        yield toggle(number, f":strip{strip} :powers :rack{strip}")
        yield toggle(number, ":ups0 :channel :ups0_BypassSwitch")

    def _generate_strip(self, strip, ups):
        yield f":ups{ups} :powers :strip{strip} . :rack{strip} a :Rack"
        yield f':strip{strip} a :Strip ; rdfs:label "Strip {strip}" ; :powers :rack{strip}'
        for shelf in range(3):
            yield f':shelf{strip}_{shelf} a :Shelf ; :partOf :rack{strip} ; rdfs:label "Shelf {shelf}" ; :height 4'
        inlet = self.random.choice(["InletProbe", "UpperInletProbe"])
        for kind in (inlet, "OutletProbe", "CurrentProbe", "CurrentLimit"):
            yield self._format_channel(f":strip{strip}", kind)

    def _format_channel(self, device, kind):
        series = self.random.getrandbits(48)
        return f'{device} :channel {device}_{kind} . {device}_{kind} a :{kind} ; :series "{series:x}"'
