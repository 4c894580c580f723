"""Static analysis of what a subscription's query depends on, cached for all queries that differ only in constants."""

from .analysis import Analysis, Lifted, analyse
from .occurrence import Graphs, Occurrence

__all__ = ["Analysis", "Graphs", "Lifted", "Occurrence", "analyse"]
