"""Example relay network in one process: a tracker, relays in several regions, a publisher, and a consumer per relay.

::

    publisher  --1 item/second-->  relay-01  <==>  relay-02 .. relay-16     each relay has 4 neighbors
                                      |               |           |
                                   consumer        consumer    consumer     each records arrival times

The publisher sends each item once, to one relay. The tracker assigns the neighbors and shows them on its web page.

Run `python -m triplewire.conf.overlay`, optionally with `--relays 40 --degree 5`.
"""
