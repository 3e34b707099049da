"""A web process of `concurrency`. It awaits the given number of results concurrently, by `run`, handle and id."""

import asyncio
import logging
import sys

from gossip_mesh import Mesh

from .functions import COUNT


async def main(count: int) -> None:
    async with Mesh.connect() as mesh:
        waits = []
        for number in range(count):
            skill = f"add_{number % COUNT}"
            if number % 3 == 0:
                waits.append(asyncio.create_task(mesh.run(skill, number)))
            else:
                task = await mesh.submit(skill, number)
                handle = task if number % 3 == 1 else mesh.task(task.id)
                waits.append(asyncio.create_task(handle.result()))
        print("waiting", flush=True)

        results = await asyncio.gather(*waits)
        assert results == [number + number % COUNT for number in range(count)], "a result is wrong"
    print("done", flush=True)


if __name__ == "__main__":
    # The jobs wait on purpose, and each skill would warn of that.
    logging.disable(logging.WARNING)
    asyncio.run(main(int(sys.argv[1])))
