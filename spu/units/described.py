"""The SPU that all queries of the form `DESCRIBE <iri>` share.

Oxigraph describes a resource by its triples, and by those of the blank nodes that they lead to. So a description
changes only with a quad whose subject is the resource or one of those blank nodes. The SPU indexes the queries by these
subjects, and evaluates the few that a write concerns.
"""

from __future__ import annotations

from itertools import chain

from pyoxigraph import BlankNode

from triplewire.broker.model import Bindings, BindingsDelta, DatasetView, QuadDelta, Query, Term
from triplewire.broker.sparql.tree import Constant
from triplewire.spu.analysis.analysis import QueryAnalysis
from triplewire.spu.instances import QueryTemplateInstance

from .unit import EvaluationStrategy, Spu


def find_described_resources(analysis: QueryAnalysis) -> tuple[Term, ...]:
    """Return the IRIs of a query that consists only of DESCRIBE and IRIs. Return () for any other query."""
    select = analysis.syntax_tree
    if select is None or select.form != "DESCRIBE" or select.default_graphs or select.named_graphs:
        return ()
    if select.where.elements or select.has_limit_or_offset or select.is_aggregate or select.order_by:
        return ()
    iris = [target for target in select.describe_targets if isinstance(target, Constant)]
    return tuple(map(analysis.create_resolver().resolve_constant, iris))


class DescribeSpu(Spu):
    """Evaluator that keeps the descriptions of any number of fixed resources up to date."""

    evaluation_strategy = EvaluationStrategy.KEYED

    def __init__(self) -> None:
        self._descriptions: dict[QueryTemplateInstance, tuple[Query, Bindings]] = {}
        self._instances_by_subject: dict[Term, set[QueryTemplateInstance]] = {}

    def template_instance_for(self, analysis: QueryAnalysis, *, shared: bool) -> QueryTemplateInstance:
        """Return the instance whose parameters are the described resources."""
        return QueryTemplateInstance(find_described_resources(analysis), (), ())

    def remove_template_instance(self, instance: QueryTemplateInstance) -> None:
        """Drop the description of the query `instance`."""
        _, description = self._descriptions.pop(instance)
        for subject in _find_subjects(instance, description):
            self._instances_by_subject[subject].remove(instance)
            if not self._instances_by_subject[subject]:
                del self._instances_by_subject[subject]

    def initial_results(self, query: Query, instance: QueryTemplateInstance, dataset: DatasetView) -> Bindings:
        """Return the description, and evaluate it first if the query is new."""
        if instance not in self._descriptions:
            self._store_description(instance, query, dataset.evaluate(query))
        return self._descriptions[instance][1]

    def delivered_results(self, instance: QueryTemplateInstance) -> Bindings:
        """Return the stored description."""
        return self._descriptions[instance][1]

    def before_write(self, delta: QuadDelta | None, dataset: DatasetView) -> None:
        """Do nothing, because the old descriptions are stored."""

    def after_write(self, delta: QuadDelta | None, dataset: DatasetView) -> dict[QueryTemplateInstance, BindingsDelta]:
        """Evaluate the descriptions that include a subject of the write, and return their changes."""
        assert delta is not None, "this SPU is only used with a store that reports exact deltas"
        affected = {
            instance: self._descriptions[instance]
            for quad in chain(delta.inserted, delta.deleted)
            for instance in self._instances_by_subject.get(quad.subject, ())
        }
        # Evaluate all first, so that the stored descriptions are still the delivered ones if an evaluation fails.
        new_descriptions = [dataset.evaluate(query) for query, _ in affected.values()]
        changes = {}
        for (instance, (query, old)), new in zip(affected.items(), new_descriptions, strict=True):
            if change := BindingsDelta.between(new.vars, old.bag(), new.bag()):
                changes[instance] = change
                self.remove_template_instance(instance)
                self._store_description(instance, query, new)
        return changes

    def describe_evaluation(self, analysis: QueryAnalysis) -> str:
        """Say when a description is evaluated."""
        return "evaluated per changed resource"

    def _store_description(self, instance: QueryTemplateInstance, query: Query, description: Bindings) -> None:
        self._descriptions[instance] = query, description
        for subject in _find_subjects(instance, description):
            self._instances_by_subject.setdefault(subject, set()).add(instance)


def _find_subjects(instance: QueryTemplateInstance, description: Bindings) -> set[Term]:
    """Return the terms whose triples belong to a description."""
    return {
        *instance.parameter_values,
        *(term for _, _, term in description.rows if isinstance(term, BlankNode)),
    }
