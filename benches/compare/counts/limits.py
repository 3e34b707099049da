"""Regression ceilings for one operation. Keep each about 10 % above the highest measured count.

Instructions and allocations are those of one agent. "sender" is the agent that has the writing clients, and "receiver"
is a leaf of the broadcast tree, or the mean of the other two seats. System calls, datagrams and wake-ups are the sum
of all agents. For a message, that sum is divided by its eight deliveries. Datagrams that the kernel cuts from one send
count once.
An agreed write takes about 14 datagrams on a busy machine, and up to 19.4 on an idle one.
"""

COLUMNS = (
    "sender's instructions",
    "receiver's instructions",
    "sender's allocations",
    "receiver's allocations",
    "system calls",
    "datagrams",
    "wake-ups",
)

# fmt: off
LIMITS: dict[str, tuple[float | None, ...]] = {
    #                          instructions        allocations       system  data-   wake-
    #                          sender   receiver   sender  receiver  calls   grams   ups
    "sparse delivery":        (None,     None,     None,   None,     13.2,   2.75,   4.4),
    "delivery":               (19_000,   14_500,     5,       2,      0.72,   0.16,   0.2),
    "delivery with a disk":   (19_000,   14_500,     5,       2,      0.72,   0.16,   0.2),
    "pipelined delivery":     (60_000,   17_100,    30,       3,      1.5,    0.3,    0.3),
    "key in a batch":         (22_000,   14_800,     8.5,     3,      0.6,    0.1,   None),
    "key alone":              (73_000,   20_800,    25,       3.5,    5.3,    0.4,   None),
    "agreed write":           (410_000, 330_000,   250,     210,    130,     21,     None),
    "ping":                   (None,      4_950,   None,   None,     None,   None,   None),
}
# fmt: on
