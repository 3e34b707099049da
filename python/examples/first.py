"""Run this on several machines, each with the same GOSSIP_INVITE."""

import asyncio
import os

from gossip_mesh import Mesh


async def main() -> None:
    async with Mesh.join(os.environ["GOSSIP_INVITE"]) as mesh:  # starts its own agent

        @mesh.worker("review", slots=2)
        async def review(diff: str) -> str:
            return f"{mesh.name} has read {len(diff)} characters"  # call your model here

        print(await mesh.run("review", "-old\n+newer"))  # on any free machine
        await mesh.serve()


asyncio.run(main())
