"""A batch over three worker processes, without asyncio. On other machines, each would run `work` with the invite."""

import collections
import math
import multiprocessing
import time

from gossip_mesh.blocking import Mesh

STEP = 20_000


def work(invite: str, name: str) -> None:
    with Mesh.join(invite, name=name) as mesh:

        @mesh.worker("primes")
        def primes(first: int) -> tuple[str, int]:
            numbers = set(range(max(first, 2), first + STEP))
            for factor in range(2, math.isqrt(first + STEP) + 1):
                numbers.difference_update(range(max(factor, -(-first // factor)) * factor, first + STEP, factor))
            return name, len(numbers)

        mesh.serve()


def main() -> None:
    with Mesh.join(bind="127.0.0.1:0") as mesh:
        for number in (1, 2, 3):
            multiprocessing.Process(target=work, args=(mesh.invite(), f"worker-{number}"), daemon=True).start()
        while len(mesh.members(skill="primes")) < 3:
            time.sleep(0.05)
        results = mesh.map("primes", range(0, 2_000_000, STEP))
    print(sum(count for _, count in results), "primes are below 2 000 000")
    for name, ranges in sorted(collections.Counter(name for name, _ in results).items()):
        print(name, "counted", ranges, "ranges")


if __name__ == "__main__":
    main()
