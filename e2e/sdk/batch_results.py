"""Fetches a batch's results with Anthropic's SDK: through a route that holds the API key, a cluster and aquifer run.

The provider's results_url names the provider itself, and it must never see the node's token.

Usage: batch_results.py AQUIFER
"""

import gzip
import json
import os
import re
import sys

from anthropic import Anthropic

import mock_http
from processes import aquifer_run, cluster
from report import expect

KEY = "sk-of-the-provider"
TOKEN = "token-of-the-node-0123456789abcdef"

seen: list[str] = []  # the path and the headers of each request to the provider


class Provider(mock_http.Handler):
    """Serves one finished batch, compressed whether or not the request asks for that."""

    def do_GET(self) -> None:
        seen.append(f"{self.path} {self.headers}")
        path = self.path.partition("?")[0]
        batch = {"id": "b1", "results_url": f"http://{self.headers['Host']}/v1/messages/batches/b1/results"}
        bodies = {
            "/v1/messages/batches": {"data": [batch], "has_more": False},
            "/v1/messages/batches/b1": batch,
            "/v1/messages/batches/b1/results": {"custom_id": "first", "result": {"type": "expired"}},
        }
        status = 401 if KEY not in str(self.headers) else 200 if path in bodies else 404
        body = gzip.compress(json.dumps(bodies.get(path) if status == 200 else {}).encode() + b"\n")
        content_type = "application/binary" if path.endswith("/results") else "application/json"
        self.send(status, {"Content-Type": content_type, "Content-Encoding": "gzip"}, body)


def check(name: str, base: str, api_key: str) -> None:
    client = Anthropic(base_url=base, api_key=api_key, max_retries=0)
    # Under aquifer run, the target's host follows the route's name. A link may omit it.
    route = re.sub(r"(/via/[^/]+)/.*", r"\1", base.rstrip("/"))
    for batches in client.messages.batches, client.beta.messages.batches:
        links = [batch.results_url for batch in batches.list()]
        expect(f"the links {name}", links, [f"{route}/v1/messages/batches/b1/results"])
        expect(f"the results {name}", [line.custom_id for line in batches.results("b1")], ["first"])
    print(f"ok  a batch's results {name}", flush=True)


def main(binary: str) -> None:
    provider = mock_http.Server(Provider).url
    check("directly", provider, KEY)
    routes = {"anthropic": {"backends": [{"url": provider, "api_key_env": "PROVIDER_KEY"}]}}
    for count in 1, 2:
        with cluster(routes, [(binary, {"AQUIFER_API_TOKENS": TOKEN, "PROVIDER_KEY": KEY})] * count) as nodes:
            for i, node in enumerate(nodes):  # one node of the cluster is not the owner
                check(f"through node {i + 1} of {count}", f"http://{node.address}/via/anthropic", TOKEN)
    expect("requests with the node's token", [request for request in seen if TOKEN in request], [])
    aquifer_run(binary, __file__, ANTHROPIC_BASE_URL=provider, AQUIFER_LOG_LEVEL="error")


if __name__ == "__main__":
    if len(sys.argv) > 1:
        main(os.path.abspath(sys.argv[1]))
    else:
        check("under aquifer run", os.environ["ANTHROPIC_BASE_URL"], KEY)
