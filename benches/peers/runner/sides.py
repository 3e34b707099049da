"""The programs that are compared, and their abilities."""

import enum
from collections.abc import Mapping
from dataclasses import dataclass, field


class Ability(enum.Flag):
    NONE = 0
    # Each member lists all live members.
    MEMBERS = enum.auto()
    MESSAGES = enum.auto()
    # Thousands of messages a second. Messages that ride on periodic packets are limited to a few dozen.
    STREAMS = enum.auto()
    KEYS = enum.auto()
    ALL = MEMBERS | MESSAGES | STREAMS | KEYS


@dataclass(frozen=True)
class Side:
    """`contacts` is the number of earlier members that a new member is told of. A single one is the first member."""

    name: str
    program: str
    abilities: Ability
    contacts: int = 1
    variables: Mapping[str, str] = field(default_factory=dict)


MINIMAL = Side("gossip-core", "peer-gossip-core", Ability.MEMBERS)
AGENT = Side("gossip-agent", "gossip", Ability.ALL)
SERF = Side("Serf", "serf", Ability.MEMBERS | Ability.MESSAGES | Ability.KEYS)

SIDES = [
    Side("gossip", "peer-gossip", Ability.ALL),
    MINIMAL,
    Side("memberlist", "peer-memberlist", Ability.MEMBERS | Ability.MESSAGES | Ability.KEYS),
    Side("foca", "peer-foca", Ability.MEMBERS | Ability.MESSAGES),
    Side("foca-tuned", "peer-foca", Ability.MEMBERS | Ability.MESSAGES, variables={"TUNED": "1"}),
    AGENT,
    SERF,
    Side("chitchat", "peer-chitchat", Ability.MEMBERS | Ability.KEYS),
    Side("gossip-encrypted", "peer-gossip", Ability.ALL, variables={"ENCRYPT": "1"}),
    Side("iroh-gossip", "peer-iroh-gossip", Ability.MESSAGES | Ability.STREAMS),
    Side("gossip-libp2p", "peer-gossip-libp2p", Ability.ALL),
    # gossipsub finds no peers by itself. Its mesh aims at six.
    Side("gossipsub", "peer-gossipsub", Ability.MESSAGES | Ability.STREAMS, contacts=6),
]

# The sides that the README shows, in its order.
README_SIDES = ["gossip", MINIMAL.name, "memberlist", "foca", "foca-tuned", AGENT.name, SERF.name]

# The programs that enable all protocols of gossip-core.
ADAPTER_PROGRAMS = sorted(
    {side.program for side in SIDES if side.name.split("-")[0] == "gossip" and side not in (MINIMAL, AGENT)}
)
