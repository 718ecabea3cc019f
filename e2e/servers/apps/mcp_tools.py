"""A server on the official MCP SDK, with a slow tool and an instant one."""

import asyncio

from mcp.server.mcpserver import MCPServer
from starlette.requests import Request
from starlette.responses import PlainTextResponse

server = MCPServer(log_level="WARNING")


@server.tool()
async def research() -> str:
    await asyncio.sleep(8)
    return "done"


@server.tool()
async def lookup() -> str:
    return "done"


async def ready(request: Request) -> PlainTextResponse:
    return PlainTextResponse("ready")


server.custom_route("/", ["GET"])(ready)
app = server.streamable_http_app()
