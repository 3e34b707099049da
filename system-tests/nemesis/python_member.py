"""The Python member of `nemesis.expel`. It takes the gossip binary, an invite file and agent options."""

import asyncio
import os
import sys
from pathlib import Path

from gossip_mesh import Mesh


async def serve(invite: str, options: list[str]) -> None:
    async with Mesh.join(invite, args=options) as mesh:

        @mesh.worker("python")
        async def echo(text: str) -> str:
            return text

        await mesh.serve()


if __name__ == "__main__":
    os.environ["GOSSIP_BIN"] = sys.argv[1]
    asyncio.run(serve(Path(sys.argv[2]).read_text().strip(), sys.argv[3:]))
