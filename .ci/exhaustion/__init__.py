"""Checks that no route lets its clients exhaust an agent. It needs Linux.

    PYTHONPATH=.ci python3 -m exhaustion target/release/gossip

`table.py` lists the loads of each route. Each load runs against a new pair of agents, with the documented maximum of
clients and the largest values. It passes if the responses are correct, the peak memory is within the sum that
docs/production.md gives, `/livez` answers, an unrelated lock stays held, and no member is declared down.
"""
