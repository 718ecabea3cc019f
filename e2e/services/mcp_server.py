"""An MCP server on the official SDK for Python."""

import asyncio
import base64
import contextlib
import socket
from collections.abc import AsyncIterator
from typing import Annotated, Literal

import uvicorn
from mcp.server.auth.provider import AccessToken
from mcp.server.auth.settings import AuthSettings
from mcp.server.mcpserver import Context, Elicit, MCPServer, Resolve
from mcp.server.subscriptions import SubscriptionBus
from pydantic import BaseModel
from sse_starlette.sse import AppStatus
from starlette.requests import Request
from starlette.responses import JSONResponse

from arms import HOST, Arm

Mode = Literal["sessions", "stateless", "elicitation", "oauth", "sse"]

# Otherwise the first server that stops would end the event streams of all later ones in this process.
AppStatus.enable_automatic_graceful_drain = False


class Answer(BaseModel):
    text: str


class Issuer:
    """An authorization server at the MCP server's URL. It has one client and one token."""

    TOKEN = "the-access-token"
    CLIENT = "Basic " + base64.b64encode(b"agent:secret").decode()

    def __init__(self, url: str) -> None:
        self.url = url

    async def metadata(self, request: Request) -> JSONResponse:
        endpoints = {"authorization_endpoint": f"{self.url}/authorize", "token_endpoint": f"{self.url}/grant"}
        return JSONResponse({"issuer": self.url, "response_types_supported": ["code"], **endpoints})

    async def grant(self, request: Request) -> JSONResponse:
        if request.headers.get("Authorization") != self.CLIENT:
            return JSONResponse({"error": "invalid_client"}, 401)
        return JSONResponse({"access_token": self.TOKEN, "token_type": "Bearer"})

    async def verify_token(self, token: str) -> AccessToken | None:
        if token != self.TOKEN:
            return None
        return AccessToken(token=token, client_id="agent", scopes=[], resource=f"{self.url}/mcp")


def ask(text: str) -> Elicit[Answer]:
    return Elicit(text, Answer)


def protected_server(arm: Arm) -> MCPServer:
    issuer = Issuer(arm.url)
    settings = {"issuer_url": arm.url, "resource_server_url": f"{arm.url}/mcp", "validate_token_resource": True}
    server = MCPServer(token_verifier=issuer, auth=AuthSettings.model_validate(settings), log_level="CRITICAL")
    server.custom_route(f"/.well-known/oauth-authorization-server{arm.prefix}", ["GET"])(issuer.metadata)
    server.custom_route("/grant", ["POST"])(issuer.grant)
    return server


@contextlib.asynccontextmanager
async def serve(arm: Arm, mode: Mode, port: int, bus: SubscriptionBus) -> AsyncIterator[list[str]]:
    """Runs a server, and yields the list of the texts that it has echoed."""
    server = protected_server(arm) if mode == "oauth" else MCPServer(subscriptions=bus, log_level="CRITICAL")
    echoed: list[str] = []

    @server.tool()
    async def echo(text: str, ctx: Context) -> str:
        """Returns the text, and sends a notification on the standing stream."""
        echoed.append(text)
        if mode == "stateless":
            await ctx.notify_tools_changed()
        else:
            await ctx.session.send_tool_list_changed()
        if mode != "elicitation":
            return text
        answer = await ctx.elicit(text, Answer)
        return answer.data.text if answer.action == "accept" else answer.action

    @server.tool()
    async def confirm(text: str, answer: Annotated[Answer, Resolve(ask)]) -> str:
        """Asks the user. Without a session, that takes a second request, whose state only this server can open."""
        echoed.append(text)
        return answer.text

    app = server.sse_app() if mode == "sse" else server.streamable_http_app(stateless_http=mode == "stateless")
    root_path = arm.prefix if mode == "sse" else ""  # the older transport names its endpoint in an event
    http = uvicorn.Server(uvicorn.Config(app, root_path=root_path, log_level="critical", timeout_graceful_shutdown=1))
    with socket.create_server((HOST, port)) as listener:
        task = asyncio.create_task(http.serve([listener]))
        try:
            yield echoed
        finally:
            http.should_exit = True
            await task
