"""On Windows the package is only a client of an agent's HTTP port."""

import sys

from .errors import Error

IS_WINDOWS = sys.platform == "win32"


def need_unix(what: str) -> None:
    if IS_WINDOWS:
        hint = (
            "run the program in WSL, or run `gossip agent --http ADDR` there and call "
            'Mesh.connect("http://ADDR", token=TOKEN) with the token whose file the agent logs'
        )
        raise Error(f"{what} is not available on Windows", hint)
