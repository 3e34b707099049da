"""The jobs of the web service in web.py. Run them with `python -m gossip_mesh jobs --processes 2`."""

import time
from dataclasses import dataclass
from datetime import date, timedelta
from decimal import Decimal

from gossip_mesh import Fail, current_task, worker


@dataclass
class Order:
    customer: str
    prices: list[Decimal]


@dataclass
class Invoice:
    customer: str
    total: Decimal
    due: date


@worker(slots=4, retries=5, timeout=60)
def make_invoice(order: Order, ordered: date) -> Invoice:
    if not order.prices:
        raise Fail("the order is empty")
    current_task().progress(f"printing {len(order.prices)} items")
    time.sleep(0.02)  # stands in for the work
    return Invoice(order.customer, sum(order.prices, Decimal()), ordered + timedelta(days=30))
