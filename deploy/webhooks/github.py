#!/usr/bin/env python3
"""A minimal front door: verifies GitHub's webhooks and queues each one as a job.

Run the node with aquifer.yaml and aquifer.env, which set the retries. See docs/guides/receive-webhooks.md.
"""

import base64
import hashlib
import hmac
import json
import os
import sys
import urllib.error
import urllib.parse
import urllib.request
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

SECRET = os.environ.get("GITHUB_WEBHOOK_SECRET", "").encode()
HANDLER_URL = os.environ.get("HANDLER_URL")
NODE = os.environ.get("AQUIFER_SERVER", "http://localhost:8080")
TOKEN = os.environ.get("AQUIFER_TOKEN")
MAX_BODY = 25 << 20  # GitHub sends no more than this
PASSED_ON = ("Content-Type", "X-GitHub-Delivery", "X-GitHub-Event", "X-Hub-Signature-256")


def repository_id(body: bytes) -> str:
    """Returns the ID of the event's repository, which survives a rename, or "" if the event has none."""
    text = body.decode(errors="replace")
    if text.startswith("payload="):  # a hook sends either JSON or a form that contains it
        text = urllib.parse.parse_qs(text)["payload"][0]
    repository = json.loads(text).get("repository")
    return str(repository["id"]) if repository else ""


def submit(headers: Message, body: bytes) -> int:
    """Stores the event in the node, and returns the status for GitHub."""
    repository = repository_id(body)
    job = {
        # The node sends one event of a user at a time, so repositories must be different users to run side by side.
        "user_id": f"github-{repository}" if repository else "github",
        "idempotent_key": headers["X-GitHub-Delivery"],
        "order_key": repository,
        "method": "POST",
        "url": HANDLER_URL,
        "headers": {name: headers[name] for name in PASSED_ON if name in headers},
        "body_base64": base64.b64encode(body).decode(),
    }
    request = urllib.request.Request(NODE + "/jobs", json.dumps(job).encode(), {"X-Aqueduct-Durability": "sync"})
    if TOKEN:
        request.add_header("Authorization", "Bearer " + TOKEN)
    try:
        urllib.request.urlopen(request, timeout=8).close()
    except OSError as error:
        detail = error.read().decode() if isinstance(error, urllib.error.HTTPError) else ""
        print("job not accepted:", error, detail, file=sys.stderr)
        return 503
    return 202


class FrontDoor(BaseHTTPRequestHandler):
    timeout = 10

    def do_POST(self) -> None:
        self.send_response(self.receive())
        self.end_headers()

    def receive(self) -> int:
        length = self.headers.get("Content-Length", "")
        if not length.isdecimal() or int(length) > MAX_BODY or "X-GitHub-Delivery" not in self.headers:
            return 400
        body = self.rfile.read(int(length))
        expected = "sha256=" + hmac.new(SECRET, body, hashlib.sha256).hexdigest()
        if not hmac.compare_digest(expected.encode(), self.headers.get("X-Hub-Signature-256", "").encode()):
            return 401
        return submit(self.headers, body)


if __name__ == "__main__":
    if not SECRET or not HANDLER_URL:
        sys.exit("GITHUB_WEBHOOK_SECRET and HANDLER_URL must be set")
    server = ThreadingHTTPServer(("127.0.0.1", int(os.environ.get("PORT", "8000"))), FrontDoor)
    print(f"listening on http://127.0.0.1:{server.server_port}", flush=True)
    server.serve_forever()
