"""The official A2A client for Python, against a node that requires a token."""

import uuid
from collections.abc import AsyncIterator

import httpx
import pytest
from a2a import types
from a2a.client import AuthInterceptor, Client, ClientCallContext, ClientConfig, CredentialService, create_client
from a2a.helpers import get_data_parts, new_data_part
from a2a.utils import errors
from conftest import TOKEN, Mock
from google.protobuf.json_format import ParseDict

pytestmark = pytest.mark.anyio


class Credentials(CredentialService):
    async def get_credentials(self, security_scheme_name: str, context: ClientCallContext | None) -> str:
        return TOKEN


async def connect(node: str, *, streaming: bool) -> Client:
    """The client sends the token only if it has understood the card's security requirements."""
    return await create_client(node, ClientConfig(streaming=streaming), [AuthInterceptor(Credentials())])


@pytest.fixture
async def client(node: str) -> AsyncIterator[Client]:
    async with await connect(node, streaming=False) as connected:
        yield connected


def message(url: str, delay_ms: int = 0, *, tenant: str = "ada") -> types.SendMessageRequest:
    part = new_data_part({"method": "GET", "url": url, "delay_ms": delay_ms})
    return types.SendMessageRequest(
        tenant=tenant,
        message=types.Message(message_id=str(uuid.uuid4()), role=types.Role.ROLE_USER, parts=[part]),
        configuration=types.SendMessageConfiguration(return_immediately=delay_ms > 0),
    )


async def send(client: Client, request: types.SendMessageRequest) -> types.Task:
    (response,) = [response async for response in client.send_message(request)]
    return response.task


def test_card_is_valid_without_the_leniency_of_the_client(node: str) -> None:
    card = ParseDict(httpx.get(node + "/.well-known/agent-card.json").json(), types.AgentCard())
    assert list(card.security_requirements[0].schemes) == ["bearer"]


async def test_message_returns_the_response(client: Client, mock: Mock) -> None:
    task = await send(client, message(mock.url))
    assert task.status.state == types.TaskState.TASK_STATE_COMPLETED
    assert get_data_parts(task.artifacts[0].parts)[0]["body"] == "pong"
    assert (await client.get_task(types.GetTaskRequest(tenant="ada", id=task.id))).status == task.status


async def test_stream_and_subscription_end_with_the_artifact(node: str, client: Client, mock: Mock) -> None:
    async with await connect(node, streaming=True) as streaming:
        task = await send(client, message(mock.url, 500))
        subscription = streaming.subscribe(types.SubscribeToTaskRequest(tenant="ada", id=task.id))
        for stream in subscription, streaming.send_message(message(mock.url)):
            events = [event async for event in stream]
            assert get_data_parts(events[-2].artifact_update.artifact.parts)[0]["body"] == "pong"
            assert events[-1].status_update.status.state == types.TaskState.TASK_STATE_COMPLETED


async def test_cancel_and_list(client: Client, mock: Mock) -> None:
    task = await send(client, message(mock.url, 60_000, tenant="lister"))
    cancelled = await client.cancel_task(types.CancelTaskRequest(tenant="lister", id=task.id))
    assert cancelled.status.state == types.TaskState.TASK_STATE_CANCELED
    assert [t.id for t in (await client.list_tasks(types.ListTasksRequest(tenant="lister"))).tasks] == [task.id]


async def test_push_notification(client: Client, mock: Mock) -> None:
    task = await send(client, message(mock.url, 60_000))
    for name in "kept", "deleted":
        config = types.TaskPushNotificationConfig(tenant="ada", task_id=task.id, id=name, url=mock.url + "/push")
        config.token = name
        await client.create_task_push_notification_config(config)
    await client.delete_task_push_notification_config(
        types.DeleteTaskPushNotificationConfigRequest(tenant="ada", task_id=task.id, id="deleted")
    )
    listed = await client.list_task_push_notification_configs(
        types.ListTaskPushNotificationConfigsRequest(tenant="ada", task_id=task.id)
    )
    assert [config.id for config in listed.configs] == ["kept"]
    await client.cancel_task(types.CancelTaskRequest(tenant="ada", id=task.id))
    headers, body = mock.pushes.get(timeout=30)
    assert headers["X-A2A-Notification-Token"] == "kept"
    assert ParseDict(body, types.StreamResponse()).task.id == task.id


async def test_errors(client: Client, mock: Mock) -> None:
    task = await send(client, message(mock.url))
    with pytest.raises(errors.TaskNotFoundError):
        await client.get_task(types.GetTaskRequest(tenant="other", id=task.id))
    with pytest.raises(errors.TaskNotCancelableError):
        await client.cancel_task(types.CancelTaskRequest(tenant="ada", id=task.id))
    with pytest.raises(errors.VersionNotSupportedError):
        future = ClientCallContext(service_parameters={"A2A-Version": "9.9"})
        await client.get_task(types.GetTaskRequest(tenant="ada", id=task.id), context=future)
