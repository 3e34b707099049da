# mypy: disable-error-code="import-not-found, misc"
"""The Django jobs of `restarts`."""

import asyncio
import contextlib
import fcntl
import os
import time
from collections.abc import Iterator
from pathlib import Path

from django.db import connection, models
from gossip_mesh import worker

# The orders that this process works on.
running: list[int] = []


class Order(models.Model):
    id = models.IntegerField(primary_key=True)
    is_shipped = models.BooleanField(default=False)

    class Meta:
        app_label = "shop"


@contextlib.contextmanager
def recorded(number: int) -> Iterator[None]:
    """Records each run in its order's file. Unlike `flock`, this lock is released before a process's sockets close."""
    with Path(os.environ["RUNS_FOLDER"], str(number)).open("a") as file:
        running.append(number)
        try:
            fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            is_alone = running.count(number) == 1
        except BlockingIOError:
            is_alone = False
        print("alone" if is_alone else "twice", file=file, flush=True)

        try:
            yield
        finally:
            running.remove(number)


@worker
def create_table() -> None:
    with connection.schema_editor() as editor:
        editor.create_model(Order)


@worker(slots=12)
def ship(number: int, seconds: float) -> int:
    with recorded(number):
        Order.objects.get_or_create(id=number)
        time.sleep(seconds)
        Order.objects.filter(id=number).update(is_shipped=True)
    return number


@worker(slots=12)
async def ship_async(number: int, seconds: float) -> int:
    with recorded(number):
        await Order.objects.aget_or_create(id=number)
        await asyncio.sleep(seconds)
        await Order.objects.filter(id=number).aupdate(is_shipped=True)
    return number


@worker
def count_shipped() -> int:
    return int(Order.objects.filter(is_shipped=True).count())
