"""Clients on the official MCP SDK for Python. mcp_client.ts does the same in TypeScript."""

import asyncio
import contextlib
from dataclasses import dataclass

import httpx2
from mcp import Client, MCPError, types
from mcp.client.auth.extensions.client_credentials import ClientCredentialsOAuthProvider
from mcp.client.sse import sse_client
from mcp.client.streamable_http import streamable_http_client
from mcp.shared.auth import OAuthClientInformationFull, OAuthToken

from mcp_server import Mode


@dataclass
class TokenStorage:
    tokens: OAuthToken | None = None
    client_info: OAuthClientInformationFull | None = None

    async def get_tokens(self) -> OAuthToken | None:
        return self.tokens

    async def set_tokens(self, tokens: OAuthToken) -> None:
        self.tokens = tokens

    async def get_client_info(self) -> OAuthClientInformationFull | None:
        return self.client_info

    async def set_client_info(self, client_info: OAuthClientInformationFull) -> None:
        self.client_info = client_info


async def answer(context: object, params: types.ElicitRequestParams) -> types.ElicitResult:
    await asyncio.sleep(0.1)  # other calls take the remaining slots meanwhile
    return types.ElicitResult(action="accept", content={"text": params.message})


async def converse(url: str, mode: Mode, text: str, everyone: asyncio.Barrier) -> bool:
    notified = asyncio.Event()

    async def on_message(message: object) -> None:
        if isinstance(message, types.ToolListChangedNotification):
            notified.set()

    async with contextlib.AsyncExitStack() as stack:
        http = await stack.enter_async_context(httpx2.AsyncClient(timeout=None, verify=False))  # plain HTTP
        if mode == "oauth":
            http.auth = ClientCredentialsOAuthProvider(f"{url}/mcp", TokenStorage(), "agent", "secret", issuer=url)
        client = Client(
            sse_client(f"{url}/sse") if mode == "sse" else streamable_http_client(f"{url}/mcp", http_client=http),
            mode="auto" if mode == "stateless" else "legacy",
            message_handler=on_message,
            elicitation_callback=answer,
        )
        await stack.enter_async_context(client)
        if mode == "stateless":
            await stack.enter_async_context(client.listen(tools_list_changed=True))

        # The SDK opens the standing stream in the background, so the first notifications can be lost.
        while not notified.is_set():
            await client.call_tool("echo", {"text": text})
        await everyone.wait()
        result = await client.call_tool("echo", {"text": text})
    return result.content == [types.TextContent(text=text)]


async def run(url: str, mode: Mode, clients: int) -> int:
    """Returns how many clients got the right result while all had their standing streams open."""
    everyone = asyncio.Barrier(clients)
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(converse(url, mode, f"client {i}", everyone)) for i in range(clients)]
    return sum(task.result() for task in tasks)


async def confirm(url: str, text: str) -> bool:
    async with httpx2.AsyncClient(timeout=None, verify=False) as http:  # plain HTTP
        transport = streamable_http_client(f"{url}/mcp", http_client=http)
        async with Client(transport, elicitation_callback=answer) as client:
            try:
                result = await client.call_tool("confirm", {"text": text})
            except MCPError:
                return False
    return result.content == [types.TextContent(text=text)]


async def run_two_rounds(url: str, mode: Mode, clients: int) -> int:
    """Returns how many clients completed a call whose tool asks the user."""
    return sum(await asyncio.gather(*(confirm(url, f"client {i}") for i in range(clients))))
