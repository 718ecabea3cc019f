"""Verification of the Standard Webhooks signature of a delivery."""

import base64
import hmac
import json
import re
import time
from collections.abc import Iterable
from typing import Any, Protocol

from ._errors import InvalidSignatureError


class Headers(Protocol):
    """A dict, or the request headers of a web framework."""

    def items(self) -> Iterable[tuple[str, str]]: ...


def verify_webhook(
    body: bytes, headers: Headers, secret: str, *, tolerance: float = 300, now: float | None = None
) -> dict[str, Any]:
    """Return the JSON payload of a webhook, or raise InvalidSignatureError.

    body is the request body exactly as it arrived. secret is the node's AQUIFER_WEBHOOK_SECRET, which may list several
    secrets with commas. The delivery's timestamp must be within tolerance seconds of now, by default the current time.
    """
    keys = [_key(part.strip()) for part in secret.split(",")]
    fields = {name.lower(): value for name, value in headers.items()}
    try:
        delivery, timestamp, signatures = (fields["webhook-" + name] for name in ("id", "timestamp", "signature"))
    except KeyError as missing:
        raise InvalidSignatureError(f"the header {missing} is missing") from None
    if not re.fullmatch(r"[0-9]{1,18}", timestamp):
        raise InvalidSignatureError(f"webhook-timestamp must be in Unix seconds, got {timestamp!r}")
    if abs((time.time() if now is None else now) - int(timestamp)) > tolerance:
        raise InvalidSignatureError(f"webhook-timestamp must be within {tolerance} s of now, got {timestamp}")

    signed = f"{delivery}.{timestamp}.".encode(errors="replace") + body
    expected = [b"v1," + base64.b64encode(hmac.digest(key, signed, "sha256")) for key in keys]
    if not any(hmac.compare_digest(a, b) for a in signatures.encode(errors="replace").split() for b in expected):
        raise InvalidSignatureError("webhook-signature does not match the body and the secret")
    payload: dict[str, Any] = json.loads(body)
    return payload


def _key(secret: str) -> bytes:
    encoded = secret.removeprefix("whsec_").rstrip("=")
    try:
        key = base64.b64decode(encoded + "=" * (-len(encoded) % 4), validate=True)
    except ValueError:
        key = b""
    if not secret.startswith("whsec_") or not 24 <= len(key) <= 64:
        raise ValueError("secret must be whsec_ followed by 24 to 64 bytes in base64")
    return key
