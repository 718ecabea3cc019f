#!/usr/bin/env python3
"""A chat whose slow tool runs as a job. It has no WebSocket server and no database. See docs/guides/chat.md."""

import hashlib
import json
import os
import secrets
import sys
import threading
import time
import urllib.error
import urllib.request
from http.cookies import SimpleCookie
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import quote, urlencode

NODE = os.environ.get("AQUIFER_SERVER", "http://localhost:8080")
TOKEN = os.environ.get("AQUIFER_TOKEN")
PORT = int(os.environ.get("PORT", "3000"))
TOOL_PORT = int(os.environ.get("TOOL_PORT", "3001"))  # visitors cannot reach it through the route
TOOL_SECONDS = float(os.environ.get("TOOL_SECONDS", "10"))
MAX_BODY = 16 << 10


def post(path: str, body: object) -> None:
    headers = {"Authorization": "Bearer " + TOKEN} if TOKEN else {}
    urllib.request.urlopen(urllib.request.Request(NODE + path, json.dumps(body).encode(), headers), timeout=10).close()


def ask(user: str, chat: str, question_id: str, text: str) -> None:
    """Shows the question in the chat, and starts the tool. Both steps are safe to repeat."""
    session = urlencode({"route": "chat", "user_id": user, "session_id": chat})
    post("/websocket/messages?" + session, {"message_id": question_id, "payload": {"question": text}})
    job = {
        "user_id": user,
        "idempotent_key": question_id,
        "method": "POST",
        "url": f"http://127.0.0.1:{TOOL_PORT}/",
        "body": text,
        "webhook_url": f"session:{quote(chat, safe='')}?route=chat",
    }
    post("/jobs", job)


class Handler(BaseHTTPRequestHandler):
    timeout = 10

    def body(self) -> bytes:
        length = self.headers.get("Content-Length", "")
        return self.rfile.read(int(length)) if length.isdecimal() and int(length) <= MAX_BODY else b""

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
    def user(self) -> str:
        """Each browser is one user here. Put your own login in its place."""
        cookie = SimpleCookie(self.headers.get("Cookie", "")).get("chat_login")
        return hashlib.sha256(cookie.value.encode()).hexdigest()[:32] if cookie else ""

    def do_GET(self) -> None:
        if self.path == "/me":
            self.respond(200 if self.user() else 401, json.dumps({"id": self.user()}).encode(), "application/json")
        elif self.path == "/":
            cookie = "" if self.user() else f"chat_login={secrets.token_hex()}; Max-Age=2592000; HttpOnly; SameSite=Lax"
            self.respond(200, Path(__file__).with_name("index.html").read_bytes(), "text/html", cookie)
        else:
            self.respond(404)

    def do_POST(self) -> None:
        self.respond(self.receive() if self.path == "/ask" else 404)

    def receive(self) -> int:
        if not self.user():
            return 401
        try:
            form = json.loads(self.body())
            ask(self.user(), str(form["chat"]), str(form["id"]), str(form["text"]))
        except (ValueError, KeyError, TypeError):
            return 400
        except OSError as error:
            refused = isinstance(error, urllib.error.HTTPError)
            print("question not accepted:", error, error.read().decode() if refused else "", file=sys.stderr)
            return 400 if refused and error.code in (400, 413) else 503
        return 202


class Tool(Handler):
    def do_POST(self) -> None:
        text = self.body().decode(errors="replace")
        time.sleep(TOOL_SECONDS)
        self.respond(200, f"Your question has {len(text.split())} words.".encode())


if __name__ == "__main__":
    threading.Thread(target=ThreadingHTTPServer(("127.0.0.1", TOOL_PORT), Tool).serve_forever, daemon=True).start()
    ThreadingHTTPServer(("127.0.0.1", PORT), Site).serve_forever()
