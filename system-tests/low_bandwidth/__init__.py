"""Runs real agents over a low-bandwidth link, and compares each load with a plain TCP transfer.

    PYTHONPATH=system-tests python3 -m low_bandwidth target/release/gossip --links 256:0.05,1000:2 --loads join,task

Three agents in a fast site are the seats of a committee. A fourth, the "thin" agent, is behind a drop-tail link with
a 40 ms round trip. The payload is what the link carries in 12 s, but between 0.5 MB and 8 MB. The loads are:

    join    the thin agent starts after keys of 500 bytes were imported
    import  keys of 500 bytes are imported in the fast site
    task    a worker at the thin agent gets one input
    state   the thin agent starts after agreed values of 8 kB were written, and reads the last one
    send    the thin agent gets ten direct messages of 60 kB, one after the other

Besides `plain`, the variants are:

    sealed  all packets are encrypted and authenticated
    relay   no packet passes between the thin agent and the source of the load
    nat     the thin agent is behind a masquerading NAT, which accepts no inbound connections

`send` passes if all messages arrive and are acknowledged. Any other run fails for these reasons:

    unfinished  a command failed, or the run timed out after four times TCP's time plus 10 s
    slow        it took more than twice TCP's time
    bytes       until 5 s after its end, over 1.6 times the payload went into the link: both directions, with drops
    busy        in the next 5 s, the link was not near its idle traffic
    down        a member was declared down

`stall` is the shaper's longest scheduling delay. If it approaches the buffer's length, use fewer --jobs.

It needs Linux, Python 3.11, root, tun devices, `ip` and `nft`. Each run has its own namespaces, which end with it.
Exit codes: 0 if all runs passed, 1 if one failed, 3 if it is skipped.
"""
