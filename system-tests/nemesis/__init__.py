"""Runs real agents under random faults, and checks the guarantees in the manual.

    PYTHONPATH=system-tests python3 -m nemesis target/release/gossip [WORKLOAD...] [--secure] [--seed N] [--seconds S]

A run consists of rounds. Each round injects a few faults, heals them, and waits until every subsystem has recovered.
The seed fixes the faults but not the timing of the agents, so two runs differ. The workloads are:

    agreed  agreed keys are linearizable
    locks   a lock has one holder, tokens increase, and waiters are served in order
    tasks   an acknowledged task ends with one correct result, and a `once` task starts at most once
    map     all agents converge on the same map, which contains every acknowledged change

Other scenarios have their own --help: nemesis.rollouts, nemesis.backlog, nemesis.statefulset,
nemesis.hosts, nemesis.expel and nemesis.seat_replacement.

It needs Linux, Python 3.11, root, `ip` and `nft`. All traffic stays in network namespaces that it creates and deletes.
Latencies are always printed, but their bounds apply only with GOSSIP_TIMED=1.
Exit codes: 0 if all guarantees held, 1 after a violation or an aborted run, 3 if it is skipped.
"""
