"""The orders of the test, and what the shop must say about them at the end."""

import json
import zlib
from typing import Any

from common import Failure, request, until

STOCK_PATH = "/stock/tea"
SUPPLY = 1_000_000
LOST_ORDERS_SHOWN_MAX = 5


def order_of(name: str) -> dict[str, object]:
    quantity = 1 + zlib.crc32(name.encode()) % 5
    reference = f"of-{name}"
    return dict(customer="c", reference=reference, item="tea", quantity=quantity, note="")


def check_books(address: str, acknowledged: set[str]) -> None:
    """Checks the orders against the stock, and waits for their shipping and the report."""
    quantities: dict[str, int] = {}
    page = read(address, "/customers/c/orders")
    while page:
        quantities |= page
        page = read(address, f"/customers/c/orders/after/{max(page)}")
    lost = sorted(acknowledged - quantities.keys())
    if lost:
        raise Failure(f"{address} lacks {len(lost)} orders, such as {lost[:LOST_ORDERS_SHOWN_MAX]}")
    sold = sum(quantities.values())
    until("all orders are shipped", lambda: read(address, STOCK_PATH)["shipped"] >= sold)
    counts = read(address, STOCK_PATH)
    if counts != {"stock": SUPPLY - sold, "sold": sold, "shipped": sold}:
        raise Failure(f"{address} has orders for {sold} of {SUPPLY}, and counts {counts}")
    until("there is a report", lambda: request(address, "GET", "/report").status == 200)
    until("the report has all sales", lambda: read(address, "/report")["sold"] == sold)
    if read(address, "/shipping")["dead"] != 0:
        raise Failure(f"{address} has dead jobs")


def read(address: str, path: str) -> Any:
    response = request(address, "GET", path)
    if response.status != 200:
        raise Failure(f"GET {path} at {address}: {response.text()}")
    return json.loads(response.text())
