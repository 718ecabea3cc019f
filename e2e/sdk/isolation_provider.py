"""A provider with one account, which gives any object to anyone with its API key."""

import gzip
import itertools
import json
import threading
from urllib.parse import parse_qsl, urlsplit

import mock_http

PREFIXES = {"files": "file-", "responses": "resp_", "conversations": "conv_", "vector_stores": "vs_"}

stored: dict[str, dict[str, object]] = {}  # by path, oldest first
seen: list[str] = []  # each request
gate = threading.Event()  # streams and chat completions end only while it is set
numbers = itertools.count(1000)


class Provider(mock_http.Handler):
    def serve(self) -> None:
        body = self.read_body()
        seen.append(f"{self.command} {self.path} {self.headers} {body!r}")
        url = urlsplit(self.path)
        path, query = url.path, dict(parse_qsl(url.query))
        prefix = PREFIXES.get(path.removeprefix("/v1/"))
        if path.startswith("/upload/"):
            self.upload("upload_id" in query)
        elif prefix and self.command == "POST":
            self.create(path, f"{prefix}{next(numbers)}", stream=b'"stream":true' in body)
        elif prefix:
            self.page(path, query)
        elif path == "/v1beta/files":
            self.reply({"files": [value for key, value in stored.items() if key.startswith(path)]})
        elif self.command == "DELETE":
            self.reply(stored.pop(path, {}) | {"deleted": True})
        else:
            if path.endswith("/completions"):
                gate.wait()
            self.reply(stored.get(path, {}))

    do_GET = do_POST = do_DELETE = serve

    def create(self, path: str, name: str, stream: bool) -> None:
        item = {"id": f"msg_{name}", "type": "message", "content": []}
        value = stored[f"{path}/{name}"] = {"id": name, "status": "completed", "output": [item]}
        if not stream:
            self.reply(value)
            return
        self.send_head(200, {"Content-Type": "text/event-stream"})
        self.event({"type": "response.created", "response": {"id": name}})
        self.event({"type": "response.output_text.delta", "delta": "Hello"})
        gate.wait()
        self.event({"type": "response.completed", "response": value})

    def event(self, value: dict[str, object]) -> None:
        self.wfile.write(f"event: {value['type']}\ndata: {json.dumps(value)}\n\n".encode())

    def page(self, path: str, query: dict[str, str]) -> None:
        """Lists two objects at a time, so that some pages have none of a user's."""
        after = query.get("after") or query.get("after_id") or query.get("page", "")
        rest = [value for key, value in stored.items() if key.startswith(path) and str(value["id"]) > after]
        data, more = rest[:2], len(rest) > 2
        last = data[-1]["id"] if data else None
        token = {"next_page": last if more else None} if self.headers["Anthropic-Version"] else {}
        self.reply({"data": data, "has_more": more, "last_id": last, **token})

    def upload(self, started: bool) -> None:
        """Serves Gemini's resumable upload."""
        if started:
            name = f"files/g{next(numbers)}"
            uri = f"https://generativelanguage.googleapis.com/v1beta/{name}"
            stored[f"/v1beta/{name}"] = {"name": name, "uri": uri, "mimeType": "text/plain"}
            self.reply({"file": stored[f"/v1beta/{name}"]}, {"X-Goog-Upload-Status": "final"})
        else:
            link = f"http://{self.headers['Host']}/upload/v1beta/files?upload_id=u{next(numbers)}"
            self.reply({}, {"X-Goog-Upload-Url": link})

    def reply(self, value: object, headers: dict[str, str] | None = None) -> None:
        body = gzip.compress(json.dumps(value).encode())
        self.send(200, {"Content-Type": "application/json", "Content-Encoding": "gzip", **(headers or {})}, body)
