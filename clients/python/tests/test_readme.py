import re
from pathlib import Path
from typing import Any

import pytest

from chat import Chat
from conftest import SECRET, free_port, run_node, site_route
from servers import PATIENCE, Reply, Target, sse


def test_examples_run(
    tmp_path: Path, target: Target, chat: Chat, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    readme = (Path(__file__).parent.parent / "README.md").read_text()
    code = "\n".join(re.findall(r"```python\n(.*?)```", readme, re.DOTALL))
    monkeypatch.setenv("OPENAI_API_KEY", "test")
    monkeypatch.setenv("AQUIFER_WEBHOOK_SECRET", SECRET)
    events = [sse({"choices": [{"delta": {"content": "Hi!\n"}}]}), b"data: [DONE]\n\n"]
    target.replies.extend([Reply(), Reply(), Reply(), Reply(events, headers={"Content-Type": "text/event-stream"})])
    names: dict[str, Any] = {}
    site = free_port()
    code = code.replace("wss://chat.example.com", f"ws://127.0.0.1:{site}").replace("chat.internal", chat.address)
    with run_node(tmp_path, target, site_route(chat, site), AQUIFER_WEBHOOK_SECRET=SECRET) as port:
        node = f"http://127.0.0.1:{port}"
        code = code.replace("http://localhost:8080", node).replace("https://api.example.com", target.url)
        exec(code, names)  # noqa: S102
        names["llm"].close()
        with names["aquifer"].Client(node) as client:
            client.submit(user_id=1, idempotent_key=1, method="GET", url=target.url, webhook_url=target.url + "/hook")
        hook = target.webhooks.get(timeout=PATIENCE)
    output = capsys.readouterr().out
    completed = 'completed {"ok": true}\n'
    assert output.startswith(completed * 3 + "Hi!\n" + completed + "cancelled\n" * 3 + "3\n200 application/json\n")
    assert output.endswith("\ncompleted\nhello\nevent hello\nappend:export-7 True\n")
    assert [names["receive"](body, hook.headers) for body in (hook.body, b"{}")] == [204, 401]
