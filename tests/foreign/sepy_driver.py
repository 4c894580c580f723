"""Driver that runs in sepy's virtual environment. driver_process.py describes the protocol."""

import json
import sys
import threading

import yaml
from sepy import tablaze
from sepy.SAPObject import SAPObject, YsapTemplate, generate
from sepy.SEPA import SEPA

OUTPUT = sys.stdout
OUTPUT_LOCK = threading.Lock()
sys.stdout = sys.stderr  # keep sepy's prints out of the protocol


def emit(**document):
    with OUTPUT_LOCK:
        OUTPUT.write(json.dumps(document) + "\n")
        OUTPUT.flush()


def make_handler(name):
    def handler(added, removed):
        emit(of=name, event="results", value={"added": added, "removed": removed})

    return handler


class Driver:
    def __init__(self):
        self.sepa = None

    def open(self, jsap, client_id=None):
        self.sepa = SEPA(sapObject=SAPObject(jsap), client_id=client_id)

    def open_generated(self, **parts):
        profile = generate(YsapTemplate, **parts)
        self.sepa = SEPA(sapObject=SAPObject(yaml.safe_load(profile)))
        return profile

    def sparql_update(self, sparql):
        return json.loads(self.sepa.sparql_update(sparql))

    def sparql_query(self, sparql):
        return self.sepa.sparql_query(sparql)

    def update(self, entry, bindings):
        return json.loads(self.sepa.update(entry, bindings))

    def query(self, entry, bindings):
        return self.sepa.query(entry, bindings)

    def clear(self):
        return json.loads(self.sepa.clear())

    def query_all(self):
        return self.sepa.query_all()

    def table(self, results, prefixes):
        return tablaze.tablify(results, prefixes, destination=None)

    def subscribe(self, name, entry, alias, bindings):
        return self.sepa.subscribe(entry, alias, bindings, handler=make_handler(name))

    def sparql_subscribe(self, name, sparql, alias, default_graph=None):
        return self.sepa.sparql_subscribe(sparql, alias, make_handler(name), default_graph=default_graph)

    def unsubscribe(self, spuid):
        self.sepa.unsubscribe(spuid)

    def subscriptions(self):
        return sorted(self.sepa.get_subscriptions())


def main():
    driver = Driver()
    for line in sys.stdin:
        command = json.loads(line)
        try:
            value = getattr(driver, command["do"])(**command["with"])
        except Exception as error:  # noqa: BLE001 - reported to the test
            emit(n=command["n"], raised=type(error).__name__, message=str(error))
        else:
            emit(n=command["n"], value=value)


main()
