"""Makes the invite of a new cluster, and reads the contacts of an invite."""

import contextlib
import json
import logging
import os
import re
import socket
import subprocess
from pathlib import Path
from urllib.parse import urlsplit

from ._files import read_text
from .errors import InvalidInput, from_agent

_DEFAULT_PORT = 7946
_CONTACT = 3
# Addresses for documentation (RFC 5737, RFC 3849), used to find the default routes.
_NOWHERE = {socket.AF_INET: "192.0.2.1", socket.AF_INET6: "2001:db8::1"}


def _fields(invite: str, wanted: int) -> list[bytes]:
    """The digits of an invite are fields of a kind, a length and bytes, and then a checksum."""
    rest = bytes.fromhex(re.sub("[^0-9a-fA-F]", "", invite.partition(":")[2]))[:-4]
    fields = []
    while rest:
        end = 2 + rest[1]
        if rest[0] == wanted:
            fields.append(rest[2:end])
        rest = rest[end:]
    return fields


def contacts_of(invite: str) -> list[str]:
    return [field.decode() for field in _fields(invite, _CONTACT)]


def environment_of_jobs() -> dict[str, str]:
    """Withholds the invite, as `gossip work` does, because it gives access to the whole cluster."""
    environment = dict(os.environ)
    if environment.get("GOSSIP_INVITE") and environment.get("GOSSIP_PASS_INVITE") not in ("1", "true"):
        del environment["GOSSIP_INVITE"]
        environment["GOSSIP_INVITE_WITHHELD"] = "1"
    return environment


def _own_address(bound: str | None) -> str:
    """The source address of a default route. Connecting a UDP socket sends nothing."""
    for family in [socket.AF_INET] if bound == "0.0.0.0" else _NOWHERE:
        with contextlib.suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.connect((_NOWHERE[family], 9))
            return str(probe.getsockname()[0])
    logging.getLogger("gossip_mesh").warning(
        "this machine has no default route, so other machines cannot join the new cluster; "
        "to let them, pass this machine's address as bind="
    )
    return "127.0.0.1"


def _free_port(host: str, wanted: int) -> int:
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    for port in (wanted, *[0] * 20):
        with (
            contextlib.suppress(OSError),
            socket.socket(family) as tcp,
            socket.socket(family, socket.SOCK_DGRAM) as udp,
        ):
            tcp.bind((host, port))
            udp.bind(tcp.getsockname())
            return int(tcp.getsockname()[1])
    # The agent reports why it cannot listen there.
    return _DEFAULT_PORT


def kept_invite(options: dict[str, str]) -> Path | None:
    return Path(options["data-dir"], "invite") if "data-dir" in options else None


def refuse_second_cluster(options: dict[str, str]) -> None:
    """A directory that has joined an encrypted cluster must not get the invite of a new one."""
    folder = options.get("data-dir")
    if folder is not None and any(Path(folder, name).exists() for name in ("encrypted", "access")):
        raise InvalidInput(
            f"the data directory {folder} belongs to an encrypted cluster, but there is no invite",
            'pass the invite or set GOSSIP_INVITE; to create a new cluster with this data, pass args=["--force"] once',
        )


def found(binary: str, options: dict[str, str]) -> str:
    """Returns an invite whose contact is this machine, and sets the port of `bind`. A data directory keeps it."""
    kept = kept_invite(options)
    if kept and kept.exists():
        return read_text(kept)
    bind = urlsplit(f"//{options.get('bind', '')}")
    host = _own_address(bind.hostname) if bind.hostname in (None, "0.0.0.0", "::") else str(bind.hostname)
    port = bind.port or _free_port(host, _DEFAULT_PORT if bind.port is None else 0)
    if bind.hostname:
        options["bind"] = re.sub(r"(:\d+)?$", f":{port}", bind.netloc, count=1)
    contact = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
    made = subprocess.run([binary, "--json", "invite", "--new", contact], capture_output=True, check=False)
    if made.returncode:
        raise from_agent(json.loads(made.stderr))
    invite = str(json.loads(made.stdout)["invite"])
    if kept:
        kept.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        with open(kept, "x", opener=lambda path, flags: os.open(path, flags, 0o600)) as file:
            file.write(invite)
    return invite
