"""Counts the instructions, allocations, system calls, datagrams and wake-ups of small operations, and checks limits.

Each workload runs twice, with a fixed amount of work. Under callgrind it gives the instructions of user space, and the
allocations. At full speed it gives the system calls, datagrams and wake-ups, which depend on timing. Timers add to all
counts, so a busy machine raises them. limits.py has the limits and their units.

Needs root, and valgrind, perf, ip and unshare in PATH. Python is set up as for the package `compare`.
"""
