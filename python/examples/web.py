"""A web service that queues the jobs of jobs.py. Needs `pip install fastapi gunicorn uvicorn-worker`.

Run it with `gunicorn web:app --workers 4 --worker-class uvicorn_worker.UvicornWorker`.
"""

# mypy: disable-error-code="import-not-found, untyped-decorator"

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from datetime import datetime, timezone
from typing import Annotated

from fastapi import FastAPI, Header, HTTPException, Request
from jobs import Invoice, Order, make_invoice

from gossip_mesh import Conflict, Mesh, NotFound, TaskOptions, call


@dataclass
class Job:
    id: str
    state: str
    detail: str | None = None
    invoice: Invoice | None = None


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[dict[str, Mesh]]:
    # Processes that share an agent also share its idempotency keys. Otherwise each one joins with GOSSIP_INVITE.
    async with Mesh.connect() if "GOSSIP_SOCKET" in os.environ else Mesh.join(os.environ["GOSSIP_INVITE"]) as mesh:
        yield {"mesh": mesh}


app = FastAPI(lifespan=lifespan)


@app.post("/invoices", status_code=202)
async def order(request: Request, order: Order, idempotency_key: Annotated[str | None, Header()] = None) -> Job:
    mesh: Mesh = request.state.mesh
    options = TaskOptions(idempotency_key=idempotency_key) if idempotency_key else TaskOptions()
    try:
        task = await mesh.submit(call(make_invoice, order, datetime.now(timezone.utc).date()), **options)
    except Conflict as error:
        # The key was used for another order, or on another day.
        raise HTTPException(409, error.message) from None
    return Job(task.id, "accepted")


@app.get("/invoices/{id}")
async def show(request: Request, id: str) -> Job:
    mesh: Mesh = request.state.mesh
    task = mesh.task(id, Invoice)
    try:
        status = await task.status()
    except NotFound as error:
        raise HTTPException(404, error.message) from None
    invoice = await task.result() if status.state == "done" else None
    return Job(id, status.state, status.why or status.progress, invoice)
