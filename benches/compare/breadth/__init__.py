"""Checks that the CPU time of each kind of operation grows no faster than its job.

Each row measures two sides in alternating rounds, and reports the median ratio of their CPU times. Usually, one side
has ten times the data of the other. HTTP rows count only the agents, and other rows count the client too.
The exit code is 1 if a row fails, or if a ratio exceeds its limit by more than a tenth.

Needs Linux, Python 3.11, the packages of ../requirements.txt, and redis-server in PATH.
PYTHONPATH must name the folders benches, python/src and system-tests, as it does in `.ci/full compare/breadth`.
"""
