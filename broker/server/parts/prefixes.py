"""The part for `[sparql.prefixes]`.

A reload can only add prefixes. Changing or removing one would change the meaning of the queries that clients have
subscribed to, so that needs a restart.
"""

from __future__ import annotations

from dataclasses import replace

from triplewire.broker.config import Config, SparqlConfig
from triplewire.broker.config.derived import select_source_graphs
from triplewire.broker.config.problems import ProblemCollector
from triplewire.broker.errors import InvalidSetting
from triplewire.broker.model.lifecycle import Change, Transaction
from triplewire.broker.sparql.prologue import is_valid_prefix_name

from .part import Part, PartContext, Transition
from .section_digests import SectionDigests


class PrefixesPart(Part[SparqlConfig]):
    """The prefixes that queries and updates need not declare. The store has those that are in force."""

    config_fields = ("sparql.prefixes",)

    @classmethod
    def take_settings(cls, running: Config, loaded: Config) -> Config:
        """Return the `running` settings plus the prefixes that are new in `loaded`."""
        prefixes = loaded.sparql.prefixes | running.sparql.prefixes
        return replace(running, sparql=replace(running.sparql, prefixes=prefixes))

    @staticmethod
    def check(config: Config, _problems: ProblemCollector, digests: SectionDigests) -> SparqlConfig:
        """Count each prefix as a section. Their IRIs are checked before any part, because all depend on them."""
        digests.local |= {f"sparql.prefixes.{name}": iri for name, iri in config.sparql.prefixes.items()}
        return config.sparql

    async def plan(self, sections: SparqlConfig, transition: Transition) -> Change | None:
        """Return the change that adds the new prefixes. At a start, the store already has them all."""
        store = self.context.engine.store
        added_names = [name for name in sections.prefixes if name not in store.sparql_config.prefixes]
        for name in added_names:
            if not is_valid_prefix_name(name):  # no later reload could take it back
                raise InvalidSetting(f"sparql.prefixes.{name}", "expected a name such as ex, without a colon")
        return _PrefixesChange(self.context, transition.config) if added_names else None


class _PrefixesChange(Change):
    def __init__(self, context: PartContext, config: Config) -> None:
        super().__init__()
        self._store = context.engine.store
        self._access_control = context.access_control
        self._config = config

    def commit(self, transaction: Transaction) -> None:
        transaction.undo.callback(self._store.set_sparql_config, self._store.sparql_config)
        self._store.set_sparql_config(self._config.sparql)

    def adopt(self) -> None:
        self._access_control.set_prefixes(self._config.sparql.prefixes)
        # A follower has no rules, so its list of graphs is in no section that the derivers would see change.
        self._access_control.set_source_graphs(select_source_graphs(self._config))
