"""The server programs (broker, relay and tracker), assembled from their settings.

`app.py` opens the store and runs the broker, `wiring.py` connects its components, `routes.py` assigns a gate to each
path, and `ports.py` sets up the listeners. `broker/asgi.py` runs the same broker under another ASGI server.

`running_order.py` has the order of a start, a takeover, the end of a term and an orderly stop. It operates a switch in
the scheduler, which holds or refuses writes (`broker/engine/write_admission.py`). After a start or a takeover, the
dataset is as old as the last stop, so the broker's own subscriptions wait until the inputs have caught up
(`catch_up.py`).

Each component reports one `Status`, and `status.py` merges them for `/health`. A component joins its problems with
`join_problems`, so that none hides another, and reports lost data through a `LossReport`
(`broker/telemetry/losses.py`).
"""
