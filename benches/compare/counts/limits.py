"""The most that one operation may cost. Lower a limit when its count falls.

Instructions and allocations are those of one agent. "sender" is the agent that has the writing clients, and "receiver"
is the second agent, or the mean of the other two seats. System calls and datagrams are the sum of all agents. For a
message, that sum is divided by its eight deliveries. Datagrams that the kernel cuts from one send count once.
"""

COLUMNS = (
    "sender's instructions",
    "receiver's instructions",
    "sender's allocations",
    "receiver's allocations",
    "system calls",
    "datagrams",
)

# fmt: off
LIMITS: dict[str, tuple[float | None, ...]] = {
    #                          instructions        allocations       system  data-
    #                          sender   receiver   sender  receiver  calls   grams
    "delivery":               (30_000,   10_000,    15,       5,      0.45,   0.25),
    "delivery with a disk":   (30_000,   10_000,    15,       5,      0.45,   0.25),
    "key in a batch":         (30_000,   10_000,    15,       5,      1.5,    0.7),
    "key alone":              (70_000,   20_000,    45,      10,      6,      1),
    "agreed write":           (400_000, 400_000,   250,     200,     95,     14),
    "ping":                   (None,      4_300,   None,   None,     None,   None),
}
# fmt: on
