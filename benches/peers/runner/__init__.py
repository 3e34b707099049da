"""Measures the adapters beside memberlist, foca, chitchat, iroh-gossip and gossipsub, and the agent beside Serf.

Each member is a process. The clusters of all sides run at the same time, in a new network namespace that has only the
loopback device. They take turns for messages and keys. docs/internals/measurements.md describes the settings
and the rows.

Start it with benches/peers/run. Needs Linux, root, Rust 1.100, Python 3.11, and ip, nft, size, unshare and serf in PATH.
"""
