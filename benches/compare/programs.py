"""The worker and the submitter of the rows on Python. Arguments: work, delay or rate; a socket or redis URL; seconds."""

import statistics
import sys
import time
from collections.abc import Callable

_BATCH = 1000
Submit = Callable[[int], object]


def nothing(value: int) -> int:
    return value


def with_gossip(socket: str, works: bool) -> Submit:
    from gossip_mesh.blocking import Mesh

    mesh = Mesh.connect(socket)
    if works:
        mesh.worker("nothing", slots=64)(nothing)
        mesh.serve()
    return lambda count: [mesh.run("nothing", 0)] if count == 1 else mesh.map("nothing", range(count), progress=False)


def with_celery(url: str, works: bool) -> Submit:
    from celery import Celery

    app = Celery(broker=url, backend=url)
    task = app.task(name="nothing")(nothing)
    if works:
        quiet = ["--without-gossip", "--without-mingle", "--without-heartbeat"]
        app.worker_main(["worker", "--pool=solo", "--prefetch-multiplier=64", *quiet])
    return lambda count: [result.get(60) for result in [task.delay(value) for value in range(count)]]


def main(role: str, address: str, seconds: str) -> None:
    submit = (with_celery if address.startswith("redis:") else with_gossip)(address, role == "work")
    count, times = 1 if role == "delay" else _BATCH, list[float]()
    submit(10)
    while sum(times) < float(seconds):
        started = time.perf_counter()
        if submit(count) != list(range(count)):
            sys.exit("the results are wrong")
        times.append(time.perf_counter() - started)
    print(1000 * statistics.median(times) if role == "delay" else count * len(times) / sum(times))


if __name__ == "__main__":
    main(*sys.argv[1:])
