"""Runs an application behind Caddy twice: directly, and behind three clustered nodes."""

import asyncio
import base64
import hashlib
import itertools
import subprocess
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

import processes
import servers
from processes import Program

APPS = Path(__file__).parent / "apps"
BUILD = Path(__file__).parents[1] / "build/answers"
DOMAIN = "answers.localhost"  # browsers resolve its subdomains themselves

COMMANDS = {
    "node": "node {apps}/node_site.ts {port}",
    "starlette": "uvicorn --port {port} starlette_site:app",
    "gradio": "python {apps}/gradio_site.py {port}",
}
# HTTP/3 would bypass the relay that cuts the network.
CADDYFILE = """{{
    admin off
    default_bind 127.0.0.1
    auto_https disable_redirects
    local_certs
    skip_install_trust
    servers {{
        protocols h1 h2
    }}
}}
http://{ready} {{
    respond 200
}}
*.{domain}:{port} {{
    @direct header Host direct-*
    reverse_proxy @direct {app}
    reverse_proxy {nodes} {{
        lb_policy round_robin
        lb_try_duration 30s
    }}
}}
"""
# The network is private, and no outgoing connection can take a port below the ephemeral range.
addresses = (f"127.0.0.1:{port}" for port in itertools.count(20000))


@dataclass(frozen=True)
class Deployment:
    address: str  # Caddy's
    app: Program
    nodes: list[Program]

    def events(self, prompt: str) -> list[tuple[float, str]]:
        """Returns what the application has recorded under a prompt, with the times."""
        lines = (line.split(" ", 2) for line in Path(self.app.folder, "events").read_text().splitlines())
        return [(float(time), event) for name, time, event in lines if name == prompt]

    def key_hash(self) -> str:
        """Returns the hash of the public key that signs Caddy's certificates."""
        certificate = next(Path(self.app.folder).rglob("intermediate.crt"))
        pem = subprocess.check_output(["openssl", "x509", "-pubkey", "-noout", "-in", certificate], text=True)
        key = base64.b64decode("".join(pem.splitlines()[1:-1]))
        return base64.b64encode(hashlib.sha256(key).digest()).decode()

    async def replace_nodes(self, binary: Path) -> None:
        for node in self.nodes:
            node.kill()
            node.command = [binary, *node.command[1:]]
            node.env["AQUIFER_LOG_LEVEL"] = "error"
        await asyncio.gather(*(asyncio.to_thread(node.start) for node in self.nodes))


def application(name: str) -> Program:
    address = next(addresses)
    command = [word.format(port=address.split(":")[1], apps=APPS) for word in COMMANDS[name].split()]
    program = Program(command, f"http://{address}/", {"PYTHONPATH": str(APPS), "PYTHONDONTWRITEBYTECODE": "1"})
    program.env["HOME"] = program.env["TMPDIR"] = program.folder
    Path(program.folder, "pages").symlink_to(BUILD)
    Path(program.folder, "events").touch()
    return program


@asynccontextmanager
async def deployed(name: str, aquifer: Path) -> AsyncIterator[Deployment]:
    app = application(name)
    async with servers.started(app), AsyncExitStack() as stack:
        members, listeners = ([next(addresses) for _ in range(3)] for _ in range(2))
        nodes = []
        for i, listen in enumerate(listeners):
            route = {"url": f"http://{app.address}", "listen": listen, "anonymous": True, "replay": True}
            nodes.append(processes.node(aquifer, members[i], {"chat": route}, processes.membership(members, i)))
        await asyncio.gather(*(stack.enter_async_context(servers.started(node)) for node in nodes))

        address, ready = next(addresses), next(addresses)
        port = address.split(":")[1]
        config = CADDYFILE.format(ready=ready, domain=DOMAIN, port=port, app=app.address, nodes=" ".join(listeners))
        caddy = ["caddy", "run", "--adapter", "caddyfile", "--config", "config"]
        async with servers.running(caddy, f"http://{ready}/", config, HOME=app.folder):
            yield Deployment(address, app, nodes)
