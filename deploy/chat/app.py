#!/usr/bin/env python3
"""A research assistant without a WebSocket server, a worker or a database. See docs/guides/chat.md."""

import hashlib
import json
import os
import random
import re
import secrets
import sys
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, quote, urlencode, urlsplit

NODE = os.environ.get("AQUIFER_SERVER", "http://localhost:8080")
TOKEN = os.environ.get("AQUIFER_TOKEN")
PORT = int(os.environ.get("PORT", "3000"))
TOOL_PORT = int(os.environ.get("TOOL_PORT", "3001"))  # visitors cannot reach it through the route
TOOL_URL = os.environ.get("TOOL_URL", f"http://127.0.0.1:{TOOL_PORT}")  # where the nodes reach that port
SEARCH_SECONDS = float(os.environ.get("SEARCH_SECONDS", "3"))
WORD_SECONDS = float(os.environ.get("WORD_SECONDS", "0.25"))
SEARCHES = 30
MAX_QUESTION = 500  # characters; a question must fit into the answer's URL
MAX_BODY = 1 << 20


def post(path: str, body: object) -> dict[str, Any]:
    headers = {"Authorization": "Bearer " + TOKEN} if TOKEN else {}
    request = urllib.request.Request(NODE + path, json.dumps(body).encode(), headers)
    with urllib.request.urlopen(request, timeout=10) as response:
        return dict(json.load(response))


def ask(user: str, chat: str, question_id: str, text: str) -> bool:
    """Submits the searches and the answer, and then shows the question in the chat. Both steps are safe to repeat."""

    def job(name: str, path: str, **fields: object) -> dict[str, object]:
        key = f"{question_id}:{name}"
        return {"user_id": user, "idempotent_key": key, "method": "POST", "url": TOOL_URL + path, **fields}

    searches = [job(str(i), f"/search?source={i}", body=text, group=question_id) for i in range(SEARCHES)]
    answer = job(
        "answer",
        "/answer?" + urlencode({"question": text}),  # a job without a body gets the results as its body
        after=question_id,
        stream_response=True,
        webhook_url=f"session:{quote(chat, safe='')}?route=chat",
    )
    outcome = post("/jobs/batch", {"jobs": [*searches, answer]})["results"][-1]  # rejected if a search was
    if outcome["http_status"] >= 300:
        print("question not accepted:", outcome, file=sys.stderr)
        return False
    session = urlencode({"route": "chat", "user_id": user, "session_id": chat})
    post("/websocket/messages?" + session, {"message_id": question_id, "payload": {"question": text}})
    return True


def search(source: str, question: str) -> str:
    """Put your own search in its place."""
    time.sleep(random.uniform(0.5, 1.5) * SEARCH_SECONDS)
    return f"Source {source} knows {len(question.split())} of your words."


def model(question: str, findings: list[str]) -> Iterator[str]:
    """Put a streaming call of your model in its place."""
    for word in f"I have read {len(findings)} sources on “{question}”. {' '.join(findings[:5])}".split():
        time.sleep(WORD_SECONDS)
        yield word + " "


class Handler(BaseHTTPRequestHandler):
    timeout = 10

    def respond(self, status: int, body: bytes = b"", content_type: str = "text/plain", cookie: str = "") -> None:
        self.send_response(status)
        self.send_header("Content-Type", content_type + "; charset=utf-8")
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Cache-Control", "no-store")
        if cookie:
            self.send_header("Set-Cookie", cookie)
        self.end_headers()
        self.wfile.write(body)


class Site(Handler):
    def body(self) -> bytes:
        length = self.headers.get("Content-Length", "")
        return self.rfile.read(int(length)) if length.isdecimal() and int(length) <= MAX_BODY else b""

    def user(self) -> str:
        """Each browser is one user here. Put your own login in its place."""
        # SimpleCookie would give up at another program's cookie, such as "prefs=hello world".
        cookie = re.search(r"(?:^|;\s*)chat_login=([^;]+)", self.headers.get("Cookie", ""))
        return hashlib.sha256(cookie[1].encode()).hexdigest()[:32] if cookie else ""

    def do_GET(self) -> None:
        if self.path == "/me":
            self.respond(200 if self.user() else 401, json.dumps({"id": self.user()}).encode(), "application/json")
        elif urlsplit(self.path).path == "/":
            cookie = "" if self.user() else f"chat_login={secrets.token_hex()}; Max-Age=2592000; HttpOnly; SameSite=Lax"
            self.respond(200, Path(__file__).with_name("index.html").read_bytes(), "text/html", cookie)
        else:
            self.respond(404)

    def do_POST(self) -> None:
        status, problem = self.receive() if self.path == "/ask" else (404, "")
        self.respond(status, problem.encode())

    def receive(self) -> tuple[int, str]:
        """Returns a status, and what the user must change if a second try would not help."""
        body = self.body()
        if not self.user():
            return 401, "You are logged out. Reload the page."
        try:
            form = json.loads(body)
            text = str(form["text"]).strip()
            if not 0 < len(text) <= MAX_QUESTION:
                return 400, f"A question must have 1 to {MAX_QUESTION} characters, but this one has {len(text)}."
            return 202 if ask(self.user(), str(form["chat"]), str(form["id"]), text) else 503, ""
        except ValueError, KeyError, TypeError:
            return 400, "The question is too long or malformed."
        except OSError as error:
            details = error.read().decode() if isinstance(error, urllib.error.HTTPError) else ""
            print("question not accepted:", error, details, file=sys.stderr)
            return 503, ""


class Tools(Handler):
    protocol_version = "HTTP/1.1"

    def do_POST(self) -> None:
        url = urlsplit(self.path)
        params = dict(parse_qsl(url.query))
        with suppress(ConnectionError):  # the node hangs up after Stop
            if url.path == "/answer":
                self.answer(params.get("question", ""), json.loads(self.body()))
            else:
                self.respond(200, search(params["source"], self.body().decode()).encode())

    def answer(self, question: str, results: dict[str, Any]) -> None:
        """Turns the results of the searches into the model's words."""
        findings = [job["body"] for job in results["jobs"] if job.get("response_status") == 200]
        self.send_response(200)
        self.send_header("Content-Type", "text/plain; charset=utf-8")
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        for words in model(question, findings):
            self.wfile.write(b"%x\r\n%s\r\n" % (len(words.encode()), words.encode()))
        self.wfile.write(b"0\r\n\r\n")

    def body(self) -> bytes:
        return self.rfile.read(int(self.headers["Content-Length"] or 0))


class Server(ThreadingHTTPServer):
    request_queue_size = 128  # the searches connect together


if __name__ == "__main__":
    threading.Thread(target=Server(("127.0.0.1", TOOL_PORT), Tools).serve_forever, daemon=True).start()
    Server(("127.0.0.1", PORT), Site).serve_forever()
