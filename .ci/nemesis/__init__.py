"""Runs real agents under random faults, and checks the promises of the manual.

    PYTHONPATH=.ci python3 -m nemesis target/release/gossip [WORKLOAD...] [--secure] [--seed N] [--seconds S]

A run consists of rounds. Each round has a few faults, then heals them, and then waits until every part works again.
The seed fixes the faults but not the timing of the agents, so two runs differ. The workloads are:

    agreed  agreed keys are linearizable
    locks   a lock has one holder, tokens rise, and waiters are served in order
    tasks   an acknowledged task ends with one right result, and a `once` task starts at most once
    map     all agents end with the same map, which holds every acknowledged change

Further checks have their own --help: nemesis.rollouts, nemesis.backlog, nemesis.pods,
nemesis.hosts, nemesis.expel and nemesis.attrition.

It needs Linux, Python 3.11, root, `ip` and `nft`. All traffic stays in network namespaces that it creates and deletes.
Latencies are always printed, but their bounds apply only with GOSSIP_TIMED=1.
Exit codes: 0 if all promises held, 1 after a violation or a run that broke off, 3 if it is skipped.
"""
