"""Makes calls with OpenAI's SDK and its default retries for `aquifer-scenario route-cluster`.

It listens at the host:port in its argument. Each POST describes a call, and gets the model's text or the SDK's error.
"""

import functools
import json
import sys
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import TypedDict

import openai
from openai.resources.chat import Completions
from openai.types.chat import ChatCompletionMessageParam


class Call(TypedDict):
    url: str
    headers: dict[str, str]
    prompt: str
    stream: bool


@functools.cache
def completions(url: str) -> Completions:
    return openai.OpenAI(base_url=url, api_key="simulated").chat.completions


def complete(call: Call) -> str:
    api, headers = completions(call["url"]), call["headers"]
    messages: list[ChatCompletionMessageParam] = [{"role": "user", "content": call["prompt"]}]
    if not call["stream"]:
        return api.create(model="simulated", messages=messages, extra_headers=headers).choices[0].message.content or ""
    with api.create(model="simulated", messages=messages, extra_headers=headers, stream=True) as chunks:
        return "".join(choice.delta.content or "" for chunk in chunks for choice in chunk.choices)


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.respond("ready")

    def do_POST(self) -> None:
        try:
            text = complete(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        except Exception as error:  # noqa: BLE001 - inside a stream, the SDK passes on its HTTP library's errors
            text = f"{type(error).__name__}: {error}"
        self.respond(text)

    def respond(self, text: str) -> None:
        self.send_response_only(HTTPStatus.OK)
        self.end_headers()
        self.wfile.write(text.encode())


if __name__ == "__main__":
    host, port = sys.argv[1].split(":")
    ThreadingHTTPServer.request_queue_size = 128
    ThreadingHTTPServer((host, int(port)), Handler).serve_forever()
