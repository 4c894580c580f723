"""The dataset behind a remote SPARQL 1.1 endpoint, as SEPA has it: any store that speaks the protocol.

- `EndpointStore` is what the core sees of it (store.py).
- `Connection` speaks to the endpoint, and knows which refusals mean "later" (connection.py).
- Answers are read by what the endpoint says that they are, and refused where they are not whole (answers.py).
- Who has time asks again until the endpoint can answer; the core does not wait for slow writes (patience.py).
"""
