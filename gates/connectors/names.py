"""The full names of inputs and outputs, and the URL path under which they are managed."""

from __future__ import annotations

from typing import NamedTuple

from triplewire.broker.config import Config
from triplewire.broker.config.connectors import InputConfig, OutputConfig
from triplewire.broker.config.graph_settings import expand_output_graphs

CONNECTORS_URL_PATH = "/connectors"
SECTIONS = ("outputs", "inputs")


class ConnectorName(NamedTuple):
    """The section and the name of a connector or of its state, written as in the settings: `inputs.sensors`."""

    section: str
    name: str

    def __str__(self) -> str:
        return f"{self.section}.{self.name}"


def list_configured_connectors(config: Config) -> dict[ConnectorName, OutputConfig | InputConfig]:
    """Return the settings of the outputs and inputs that are meant to run, with IRIs in place of graph names."""
    connectors: dict[ConnectorName, OutputConfig | InputConfig] = {}
    for name, output in config.outputs.items():
        if output.kind:
            connectors[ConnectorName("outputs", name)] = expand_output_graphs(output, config.sparql.prefixes)
    connectors |= {ConnectorName("inputs", name): input_ for name, input_ in config.inputs.items() if input_.kind}
    return connectors
