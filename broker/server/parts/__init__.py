"""The parts of a broker whose settings can be reloaded. `broker/model/lifecycle.py` explains their life cycle.

To add a part, write these:

1. `broker/config/`: a dataclass for the settings, and its field in `Config` (`sections.py`). For sections such as
   `[triggers.NAME]`, the default is an empty dictionary.
2. `conf/broker.toml`: the same defaults, or one disabled example, with comments.
3. A module here with a subclass of `Part` (`part.py`), and its `Change`, status, metrics, routes and loops. Only
   `config_fields`, `check` and `plan` are required. `prefixes.py` is the shortest example, and `derivers.py` has
   counters in a `SectionTotals`.
4. `table.py`: its class in `PARTS`, where the order matters.
5. If it can report a problem: its component in a rule of `conf/operations/alerts.yml`, and under *Failing components*
   in `docs/reference/health.md`.
6. If it changes the dataset or refuses writes: a feature of the model test (`tests/README.md`).

Then describe it in `docs/run/changes.md`, the help of `triplewire reload` and the changelog, and run `make reference`.
"""
