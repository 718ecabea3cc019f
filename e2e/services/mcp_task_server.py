"""An MCP server with a task and a question to the user. Usage: mcp_task_server.py sdk|fastmcp PORT"""

import sys
import uuid
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Annotated, Any

import uvicorn
from fastmcp import Context, FastMCP
from fastmcp_tasks import TasksExtension
from mcp import MCPError, types
from mcp.server.context import CallNext, HandlerResult, ServerRequestContext
from mcp.server.extension import Extension, MethodBinding
from mcp.server.mcpserver import MCPServer, Resolve
from starlette.applications import Starlette
from starlette.responses import Response

from arms import HOST
from mcp_server import Answer, ask


class TaskParams(types.RequestParams):
    task_id: str


class Tasks(Extension):
    """The SDK has no tasks of its own, and leaves them to an extension such as this."""

    identifier = "io.modelcontextprotocol/tasks"

    def __init__(self) -> None:
        self.tasks: dict[str, dict[str, Any]] = {}

    def methods(self) -> Sequence[MethodBinding]:
        return [MethodBinding("tasks/get", TaskParams, self.get)]

    async def get(self, ctx: ServerRequestContext[Any, Any], params: TaskParams) -> HandlerResult:
        if params.task_id not in self.tasks:
            raise MCPError(types.INVALID_PARAMS, "Task not found")
        return self.tasks[params.task_id]

    async def intercept_tool_call(
        self, params: types.CallToolRequestParams, ctx: ServerRequestContext[Any, Any], call_next: CallNext
    ) -> HandlerResult:
        result = await call_next(ctx)
        if params.name != "export" or not isinstance(result, types.CallToolResult):
            return result
        now, task_id = datetime.now(UTC).isoformat(), uuid.uuid4().hex
        task = {"taskId": task_id, "createdAt": now, "lastUpdatedAt": now, "ttlMs": None}
        stored = result.model_dump(by_alias=True, exclude_none=True)
        self.tasks[task_id] = {**task, "resultType": "complete", "status": "completed", "result": stored}
        return {**task, "resultType": "task", "status": "working"}


async def export(text: str) -> str:
    return text


def on_sdk() -> Starlette:
    server = MCPServer(extensions=[Tasks()], log_level="CRITICAL")
    server.tool()(export)

    @server.tool()
    async def confirm(text: str, answer: Annotated[Answer, Resolve(ask)]) -> str:
        return answer.text

    return server.streamable_http_app()


def on_fastmcp() -> Starlette:
    server = FastMCP()
    server.add_extension(TasksExtension())
    server.tool(task=True)(export)

    async def confirm(text: str, ctx: Context) -> str | types.InputRequiredResult:
        if ctx.input_responses is not None:
            return str(ctx.input_responses["answer"].content["text"])
        form = types.ElicitRequestFormParams(message=text, requested_schema=Answer.model_json_schema())
        question = types.ElicitRequest(params=form)
        return types.InputRequiredResult(input_requests={"answer": question}, request_state="asked")

    server.tool(confirm)
    app: Starlette = server.http_app()
    return app


if __name__ == "__main__":
    app = {"sdk": on_sdk, "fastmcp": on_fastmcp}[sys.argv[1]]()
    app.add_route("/ready", lambda _: Response())
    uvicorn.run(app, host=HOST, port=int(sys.argv[2]), log_level="critical")
