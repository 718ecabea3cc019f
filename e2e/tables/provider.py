"""A simulated provider that counts the calls it is paid for."""

import json

import mock_http


class Provider(mock_http.Server):
    """Answers a prompt in upper case, and uses a token for each character."""

    def __init__(self) -> None:
        super().__init__(Handler)
        self.prompts: list[str] = []
        self.url += "/v1"


class Handler(mock_http.Handler):
    server: Provider

    def do_POST(self) -> None:
        request = json.loads(self.read_body())
        prompt = request["messages"][-1]["content"]
        self.server.prompts.append(prompt)
        answer = prompt.upper()[: request.get("max_tokens")]
        choice = {"message": {"content": answer}, "finish_reason": "stop" if answer == prompt.upper() else "length"}
        usage = {"prompt_tokens": len(prompt), "completion_tokens": len(answer)}
        body = json.dumps({"choices": [choice], "usage": usage}).encode()
        self.send(200, {"Content-Type": "application/json"}, body)
