"""Checks that clients cannot exhaust an agent's resources through any HTTP route. It needs Linux.

    PYTHONPATH=system-tests python3 -m exhaustion target/release/gossip

`table.py` lists the loads of each route. Each load runs against a new pair of agents, with the documented maximum of
clients and the largest values. It passes if the responses are correct, the peak memory is within the sum that
docs/production.md gives, `/livez` answers, an unrelated lock stays held, and no member is declared down.
"""
