# mypy: disable-error-code="import-not-found, import-untyped, no-untyped-call"
"""Sets Django up for jobs: `DJANGO_SETTINGS_MODULE=shop.settings python -m gossip_mesh django_setup orders.jobs`."""

from collections.abc import AsyncIterator, Iterator

import django
from asgiref.sync import ThreadSensitiveContext, sync_to_async
from django.db import close_old_connections, connections

from gossip_mesh import around_job, on_start

on_start(django.setup)


@around_job
def fresh_connections() -> Iterator[None]:
    close_old_connections()
    try:
        yield
    finally:
        close_old_connections()


@around_job
async def own_query_thread() -> AsyncIterator[None]:  # only for `async def` jobs
    async with ThreadSensitiveContext():
        try:
            yield
        finally:
            await sync_to_async(connections.close_all)()
