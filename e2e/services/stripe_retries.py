"""Stripe's SDK retries a payment that was made, but whose response was lost."""

from dataclasses import dataclass, field

import stripe

import mocks
from arms import BACKEND, BACKEND_PORT, Arm
from mocks import Request, Response

PAYMENTS = 3


@dataclass
class Stripe:
    failure: Response | None  # replaces the first response for each idempotency key
    charged: set[str] = field(default_factory=set)

    def respond(self, request: Request) -> Response | None:
        key = request.headers["Idempotency-Key"]
        if key not in self.charged:
            self.charged.add(key)
            return self.failure
        return mocks.json_response(200, {"id": f"pi_{key}", "object": "payment_intent", "status": "succeeded"})

    def pay(self, url: str) -> str:
        client = stripe.StripeClient("sk_test_mock", base_addresses={"api": url}, max_network_retries=2)
        paid = {client.v1.payment_intents.create({"amount": 100, "currency": "eur"}).id for _ in range(PAYMENTS)}
        return f"{len(paid)} paid, {len(self.charged)} charged"


async def run(arm: Arm) -> None:
    routes = [
        ("", arm, {"url": BACKEND}),
        (", with `api: http`", arm.under_via(), {"url": BACKEND, "api": "http"}),
        (", at api.stripe.com", arm.under_via(), {"url": f"http://api.stripe.com:{BACKEND_PORT}"}),
    ]
    for cause, failure in ("a reset", None), ("a 502", Response(502, b"Bad Gateway")):
        for detail, way, route in routes:
            mock = Stripe(failure)
            work = mocks.play(way, mock.respond, mock.pay, route)
            await way.check(f"Stripe: a retry after {cause}{detail}", f"{PAYMENTS} paid, {PAYMENTS} charged", work)
