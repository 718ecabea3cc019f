"""The blocking Session runs an AsyncSession, so these tests cover both."""

import importlib
import json
import os
import sys
import threading
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Unpack

import pytest
from websockets import ConnectionClosed, Subprotocol
from websockets.sync.server import ServerConnection
from websockets.sync.server import serve as serve_sockets

import aquifer
from chat import Chat
from conftest import TOKEN, free_port, run_node, site_route
from servers import PATIENCE, Proxy, Target, serve

ADA = {"Cookie": "sid=ada"}


@dataclass
class Entrance:
    """One of the node's ports behind a proxy, and a path of the backend that only one test uses."""

    proxy: Proxy
    chat: Chat
    site: bool
    path: str

    def session(self, **options: Unpack[aquifer.SessionOptions]) -> aquifer.Session:
        if self.site:
            options["site"], options["token"] = True, TOKEN
            return aquifer.Session(self.proxy.url + self.path, **options)
        options["session_id"], options["raw"] = self.path, True
        options["upstream"] = f"ws://{self.chat.address}{self.path}"
        return aquifer.Session(self.proxy.url, **options)

    def received(self, count: int) -> list[object]:
        return [self.chat.received[self.path].get(timeout=PATIENCE) for _ in range(count)]


@pytest.fixture(scope="module")
def ports(tmp_path_factory: pytest.TempPathFactory, shared_target: Target, chat: Chat) -> Iterator[dict[str, int]]:
    site = free_port()
    directory = tmp_path_factory.mktemp("sessions")
    with run_node(directory, shared_target, site_route(chat, site), AQUIFER_API_TOKENS=TOKEN) as node:
        yield {"node": node, "site": site}


@pytest.fixture(params=["node", "site"])
def entrance(request: pytest.FixtureRequest, ports: dict[str, int], chat: Chat) -> Iterator[Entrance]:
    for proxy in serve(Proxy(ports[request.param])):
        path = f"/{os.urandom(8).hex()}?q=a%20b+c"
        chat.received[path].empty()  # creates the queue before two threads use it
        yield Entrance(proxy, chat, request.param == "site", path)


at_site = pytest.mark.parametrize("entrance", ["site"], indirect=True)
at_node = pytest.mark.parametrize("entrance", ["node"], indirect=True)


def take(session: aquifer.Session, count: int) -> list[object]:
    return [(message := session.receive(PATIENCE)) and message.data for _ in range(count)]


def test_messages_arrive_byte_for_byte(entrance: Entrance) -> None:
    messages = [' {"n": 1.50, "generation":2}\n', '{"$text":"x"}', "é", "", b"\0\xff", "long" * 20_000]
    with entrance.session(subprotocols=["chat"]) as session:
        for message in [*messages, {"a": 1}]:
            session.send(message)
        assert take(session, 7) == [*messages, '{"a":1}']
        assert session.subprotocol == "chat"
        with pytest.raises(TimeoutError):
            session.receive(0)


def test_cuts_lose_and_repeat_nothing(entrance: Entrance) -> None:
    with entrance.session() as session:
        session.send("first")
        assert take(session, 1) == ["first"]
        entrance.proxy.budgets.extend([0, 3000, 3000])  # the first cut takes the command's confirmation
        session.send("count 200")
        assert take(session, 200) == [str(i) for i in range(200)]
        entrance.proxy.cut()
        session.send("close 1000")
        assert list(session) == []
    assert entrance.received(4) == ["first", "count 200", "close 1000", 1000]
    assert not entrance.proxy.budgets


def test_closing_delivers_the_commands_behind_unread_messages(entrance: Entrance) -> None:
    with entrance.session() as session:
        session.send("count 300")
        assert take(session, 1) == ["0"]
        session.send("last")
        session.close(4000)
        with pytest.raises(aquifer.SessionError, match="open session"):
            session.send("late")
    assert entrance.received(3) == ["count 300", "last", 4000]


@pytest.mark.parametrize("code", [4001, 1011])
def test_the_backends_error_is_not_skipped(entrance: Entrance, code: int) -> None:
    with entrance.session() as session:
        session.send(f"close {code}")
        if code == 1011 and not entrance.site:
            assert session.receive(PATIENCE) == aquifer.Message("loss", reason="backend_closed")
        else:
            with pytest.raises(aquifer.SessionError, match=rf"backend_closed \({code}\): as asked"):
                session.receive(PATIENCE)


@at_node
def test_a_cursor_resumes_in_another_session(entrance: Entrance) -> None:
    with entrance.session() as first:
        first.send("count 3")
        assert take(first, 1) == ["0"]
    with entrance.session(after=first.cursor) as second:
        assert take(second, 2) == ["1", "2"]
    with pytest.raises(aquifer.GapError), entrance.session(after="1-1"):
        pass


@at_node
def test_rejections_have_the_nodes_text(entrance: Entrance) -> None:
    with pytest.raises(aquifer.APIError, match=r"status 401: .*token"), entrance.session(token="wrong"):
        pass
    refused = pytest.raises(aquifer.SessionError, match=r"backend_refused \(403\)")
    with refused, entrance.session(headers={"Cookie": "sid=revoked"}) as session:
        session.receive(PATIENCE)


@at_node
def test_an_unreachable_node_is_reported(entrance: Entrance) -> None:
    with pytest.raises(OSError), entrance.session(patience=0.2) as session:
        entrance.proxy.down = True
        entrance.proxy.cut()
        list(session)
    with pytest.raises(OSError), entrance.session():
        pass


@at_site
def test_an_unnamed_session_ends_with_its_block(entrance: Entrance) -> None:
    with entrance.session() as session:
        session.send("only")
    assert entrance.received(2) == ["only", 1000]


@at_site
def test_a_site_does_not_get_the_token_of_the_environment(entrance: Entrance) -> None:
    session = aquifer.Session(entrance.proxy.url, site=True)
    with pytest.raises(aquifer.APIError, match="status 401: a token is required"), session:
        pass


@at_site
def test_a_name_gives_its_login_the_history(entrance: Entrance) -> None:
    with entrance.session(name="chat 42", headers=ADA, sent=True) as session:
        session.send("question")
        session.send("close 1000")
        assert [(m.type, m.data) for m in session] == [("event", "question")]
    with entrance.session(name="chat 42", headers=ADA, sent=True) as session:
        session.send("again")
        history = [session.receive(PATIENCE) for _ in range(5)]
    assert {(m.type, m.data) for m in history[:3] if m} == {
        ("command", "question"),
        ("event", "question"),
        ("command", "close 1000"),
    }
    assert [(m.type, m.data) for m in history[3:] if m] == [("loss", None), ("event", "again")]


@at_site
def test_a_site_rejects_a_missing_or_revoked_login(entrance: Entrance) -> None:
    with pytest.raises(aquifer.APIError, match=r"status 400: .*login"), entrance.session(name="chat-42"):
        pass
    with pytest.raises(aquifer.APIError, match="status 403"), entrance.session(headers={"Cookie": "sid=revoked"}):
        pass


def test_a_site_without_replay_is_named(chat: Chat) -> None:
    with pytest.raises(aquifer.SessionError, match="replay: true"), aquifer.Session(f"ws://{chat.address}", site=True):
        pass


def test_a_waiting_room_loses_and_repeats_no_command() -> None:
    admit = threading.Event()

    def front_door(socket: ServerConnection) -> None:
        socket.send('{"type":"status","state":"queued"}')
        admit.wait(PATIENCE)
        socket.ping().wait(PATIENCE)  # what the client has sent so far precedes the pong
        with suppress(TimeoutError):
            while True:
                socket.recv(0)
        for message in ('{"type":"heartbeat"}', '{"type":"status","state":"connected"}'):
            socket.send(message)
        for n, text in enumerate(socket, 1):
            command = json.loads(text)
            socket.send(json.dumps(command | {"type": "command_recorded"}))
            socket.send(json.dumps(command | {"type": "event", "stream_id": f"7-{n}"}))

    with serve_sockets(front_door, "127.0.0.1", 0, subprotocols=[Subprotocol("aqueduct.v1")]) as node:
        threading.Thread(target=node.serve_forever, daemon=True).start()
        with aquifer.Session(f"ws://127.0.0.1:{node.socket.getsockname()[1]}", session_id="s") as session:
            session.send("a")
            session.send("b")
            admit.set()
            assert take(session, 2) == ["a", "b"]
            session.send("c")
            assert take(session, 1) == ["c"]


@pytest.mark.parametrize("waiting_room", [False, True])
def test_a_silent_connection_is_replaced(monkeypatch: pytest.MonkeyPatch, waiting_room: bool) -> None:
    monkeypatch.setattr("aquifer._session._MAX_SILENCE", 0.2)

    def fall_silent(socket: ServerConnection) -> None:
        assert socket.request
        if waiting_room:
            socket.send('{"type":"status","state":"queued"}')
        socket.send('{"type":"heartbeat"}')
        for n in range(1, 3 if socket.request.path.endswith("after=7-1") else 2):
            socket.send(f'{{"type":"event","message_id":"{n}","stream_id":"7-{n}","payload":{{"n":{n}}}}}')
        with suppress(ConnectionClosed):
            socket.recv()

    with serve_sockets(fall_silent, "127.0.0.1", 0, subprotocols=[Subprotocol("aqueduct.v1")]) as node:
        threading.Thread(target=node.serve_forever, daemon=True).start()
        with aquifer.Session(f"ws://127.0.0.1:{node.socket.getsockname()[1]}", session_id="s") as session:
            assert take(session, 2) == [{"n": 1}, {"n": 2}]


def test_a_live_job_is_cancelled_on_each_connection_that_shows_it() -> None:
    received: list[object] = []

    def node_with_job(socket: ServerConnection) -> None:
        assert socket.request and "live=true" in socket.request.path
        socket.send('{"type":"heartbeat"}')
        socket.send('{"type":"job","job_id":"j","idempotent_key":"answer"}')
        received.append(json.loads(socket.recv()))
        if len(received) == 1:
            return socket.close(1012)
        socket.send('{"type":"error","reason":"not_live","job_id":"j"}')
        socket.send('{"type":"event","message_id":"job:j","stream_id":"7-1","payload":"end"}')
        return None

    with serve_sockets(node_with_job, "127.0.0.1", 0, subprotocols=[Subprotocol("aqueduct.v1")]) as node:
        threading.Thread(target=node.serve_forever, daemon=True).start()
        with aquifer.Session(f"ws://127.0.0.1:{node.socket.getsockname()[1]}", session_id="s", live=True) as session:
            session.cancel("j")
            shown = {"type": "job", "job_id": "j", "idempotent_key": "answer"}
            assert take(session, 3) == [shown, shown, "end"]
    assert received == [{"type": "cancel", "job_id": "j"}] * 2


def test_bad_options_are_named() -> None:
    with pytest.raises(ValueError, match="session_id must be"):
        aquifer.Session("ws://127.0.0.1")
    with pytest.raises(TypeError, match="site=True has no option 'upstream'"):
        aquifer.Session("ws://127.0.0.1", site=True, upstream="ws://127.0.0.1")
    with pytest.raises(ValueError, match="after needs name"):
        aquifer.Session("ws://127.0.0.1", site=True, after="7-1")


def test_the_package_loads_without_the_extra(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in list(sys.modules):
        if name.partition(".")[0] == "aquifer":
            monkeypatch.delitem(sys.modules, name)
        elif name.partition(".")[0] == "websockets":
            monkeypatch.setitem(sys.modules, name, None)
    reloaded = importlib.import_module("aquifer")
    with pytest.raises(ImportError, match=r"sessions need the extra \[websockets\]"):
        reloaded.Session("ws://127.0.0.1")


def test_inbox_opens_with_a_part_of_what_a_server_has_appended(client: aquifer.Client, proxy: Proxy) -> None:
    name = os.urandom(8).hex()
    cursors = [client.append(name, str(n), {"n": n})["stream_id"] for n in range(3)]
    assert client.append(name, "1", 0) == {"stream_id": cursors[1], "duplicate": True}
    with aquifer.Session(proxy.url, session_id=name, inbox=True, last=1) as inbox:
        assert inbox.receive(PATIENCE) == aquifer.Message("event", {"n": 2}, "append:2", appended=True)
    for cursor, first in (cursors[0], 1), ("5-5", 0):
        with aquifer.Session(proxy.url, session_id=name, inbox=True, from_=cursor) as inbox:
            assert next(iter(inbox)).data == {"n": first}
    with pytest.raises(ValueError, match="only one of after, from_ and last"):
        aquifer.Session(proxy.url, session_id=name, last=1, after="5-5")


def test_batch_of_appends_has_a_result_for_each_message(client: aquifer.Client, proxy: Proxy) -> None:
    name = os.urandom(8).hex()
    first, invalid, of_user, repeat = client.append_batch(
        [
            {"session_id": name, "message_id": "1", "payload": b"\xff"},
            {"session_id": name, "message_id": "", "payload": 2},
            {"session_id": name, "user_id": 7, "message_id": "1", "payload": 3},
            {"session_id": name, "message_id": "1", "payload": 4},
        ]
    )
    assert isinstance(first, dict)
    assert repeat == {"stream_id": first["stream_id"], "duplicate": True}
    assert isinstance(invalid, aquifer.APIError)
    assert "message_id is required" in str(invalid)
    assert isinstance(of_user, dict)
    assert client.append(name, "1", 0, user_id="7") == {"stream_id": of_user["stream_id"], "duplicate": True}
    with aquifer.Session(proxy.url, session_id=name, inbox=True) as inbox:
        assert next(iter(inbox)).data == {"$binary": "/w=="}
