"""Measures gossip beside the servers that it replaces: etcd, NATS with JetStream, redis, and Celery on redis.

Each round starts both sides anew on the loopback device, one after the other, and the order alternates. A ratio is the
median of the ratios within rounds. Processor time is that of all server processes, without the clients. Each side is
driven over TCP through its usual Python library. Rows without another side are counts, and are measured once.

Needs Linux, Python 3.11, the packages of requirements.txt, and etcd, nats-server, redis-server and strace in PATH.
PYTHONPATH must name the folders benches, python/src and system-tests, as it does in `.ci/full compare/servers`.
The data folders are below TMPDIR, which must be on a disk.
"""
