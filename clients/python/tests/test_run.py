import os
import re
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

import openai
import pytest

import aquifer
from servers import PATIENCE, Reply, Target


@pytest.fixture(autouse=True)
def machine(environment: None, tmp_path: Path, target: Target, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    (tmp_path / "aquifer").symlink_to(os.environ["AQUIFER_BIN"])
    monkeypatch.chdir(tmp_path)
    for name in ("PATH", "HOME"):
        monkeypatch.setenv(name, str(tmp_path))
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.setenv("OPENAI_BASE_URL", target.url + "/v1")
    monkeypatch.setenv("OPENAI_API_KEY", "test")
    # The node's socket needs a short path. The node outlives its last run, and may still write there as it stops.
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as short:
        monkeypatch.setenv("TMPDIR", short)
        yield


def ask(llm: openai.OpenAI) -> None:
    llm.chat.completions.create(model="m", messages=[{"role": "user", "content": "Hello"}])


def ask_with_new_client() -> None:
    with openai.OpenAI(max_retries=0, timeout=PATIENCE) as llm:
        ask(llm)


def python(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([sys.executable, *arguments], capture_output=True, text=True, timeout=PATIENCE, check=False)


@pytest.mark.parametrize("intercept", [False, True])
def test_run_routes_new_clients_and_restores_the_environment(
    intercept: bool, target: Target, capsys: pytest.CaptureFixture[str]
) -> None:
    before = dict(os.environ)
    with openai.OpenAI() as earlier, pytest.raises(KeyError), aquifer.run(intercept=intercept, rps=50, tpm=None):
        assert ("HTTPS_PROXY" in os.environ) == intercept
        ask(earlier)
        ask_with_new_client()
        raise KeyError
    assert dict(os.environ) == before
    assert len(target.calls) == 2
    messages = capsys.readouterr().err
    assert ("an existing OpenAI client bypasses this run" in messages) == intercept
    assert f"aquifer: {'1 call' if intercept else '2 calls'}," in messages


def test_an_existing_client_follows_nested_runs_and_works_afterwards(
    target: Target, capsys: pytest.CaptureFixture[str]
) -> None:
    with openai.OpenAI(max_retries=0) as llm:
        with aquifer.run():
            with aquifer.run():
                ask(llm)
            ask(llm)
            ask(llm)
        ask(llm)
    assert len(target.calls) == 4
    assert re.findall(r"aquifer: (\d) call", capsys.readouterr().err) == ["1", "2"]


@pytest.mark.parametrize("kind", ["another address", "a proxy", "the module's"])
def test_a_client_that_cannot_be_routed_stays_unchanged(
    kind: str, target: Target, capsys: pytest.CaptureFixture[str]
) -> None:
    clients: dict[str, Callable[[], openai.OpenAI]] = {
        "another address": lambda: openai.OpenAI(base_url=target.url + "/other/v1"),
        "a proxy": lambda: openai.OpenAI(http_client=openai.DefaultHttpxClient(proxy=target.url)),
        "the module's": openai._ModuleClient,
    }
    with clients[kind]() as llm:
        address = llm.base_url
        with aquifer.run():
            assert llm.base_url == address
    assert "client bypasses this run" in capsys.readouterr().err


def test_start_replaces_its_run_and_keeps_clients_working(target: Target, capsys: pytest.CaptureFixture[str]) -> None:
    target.replies.append(Reply([b'{"choices": [{"message": {"content": "Hi"}}]}']))  # only an answer is kept
    before = dict(os.environ)
    first = aquifer.start(resume="cell")
    with openai.OpenAI() as llm:
        ask(llm)
        second = aquifer.start(resume="cell")
        first.stop()
        ask(llm)
    second.stop()
    messages = capsys.readouterr().err
    assert "1 call, 1 replayed" in messages
    assert "warning" not in messages
    assert len(target.calls) == 1
    assert dict(os.environ) == before


def test_runs_nest_and_keep_the_programs_own_changes(target: Target) -> None:
    with aquifer.run(resume="outer"):
        outer = dict(os.environ)
        with aquifer.run(max_tokens=1):
            ask_with_new_client()
        assert dict(os.environ) == outer
        with pytest.raises(ValueError, match="enclosing run, got 'outer'"):
            aquifer.start(resume="outer")
        os.environ["OPENAI_BASE_URL"] = target.url + "/mine"
    assert os.environ["OPENAI_BASE_URL"] == target.url + "/mine"


def test_invalid_options_raise_and_change_nothing() -> None:
    before = dict(os.environ)
    with pytest.raises(ValueError, match=r"--rps.*fast"):
        aquifer.start(rps="fast")
    with pytest.raises(ValueError, match="--max-tokens"):
        aquifer.start(max_tokens=0)
    with pytest.raises(ValueError, match=r"missing\.yaml"):
        aquifer.start(config=Path("missing.yaml"))
    with pytest.raises(TypeError, match="got 'speed'"):
        aquifer.start(speed=1)  # type: ignore[call-arg]
    assert dict(os.environ) == before


def test_options_are_the_flags_of_the_command() -> None:
    flags = set(re.findall(r"^ +(?:-\w, )?--([a-z-]+)", python("-m", "aquifer", "run", "--help").stdout, re.MULTILINE))
    assert flags - {"help", "version"} == {name.replace("_", "-") for name in aquifer.RunOptions.__annotations__}


def test_a_missing_command_says_how_to_install_it() -> None:
    os.remove("aquifer")
    with pytest.raises(FileNotFoundError, match="pip install"):
        aquifer.start()


@pytest.mark.parametrize("kind", ["script", "cell", "notebook"])
def test_an_address_in_the_program_is_not_hidden(kind: str, target: Target, monkeypatch: pytest.MonkeyPatch) -> None:
    line = f'url = os.getenv("GROQ_BASE_URL", "{target.url}")'
    Path("eval.py").write_text(line)
    escaped = line.replace('"', '\\"')
    Path("eval.ipynb").write_text(f'{{"cells": [{{"cell_type": "code", "source": ["{escaped}"]}}]}}')
    names: dict[str, dict[str, object]] = {
        "script": {"__file__": "eval.py"},
        "cell": {"_ih": [line]},
        "notebook": {"__session__": "eval.ipynb"},
    }
    monkeypatch.setitem(sys.modules, "__main__", type(sys)("__main__"))
    vars(sys.modules["__main__"]).update(names[kind])
    with aquifer.run():
        assert "GROQ_BASE_URL" not in os.environ
        assert "CEREBRAS_BASE_URL" in os.environ


def test_a_forked_childs_exit_does_not_stop_the_run() -> None:
    code = """
import os, sys, urllib.request, aquifer
aquifer.start()
if os.fork() == 0:
    sys.exit()
os.wait()
urllib.request.urlopen(os.environ["OPENAI_BASE_URL"] + "/models").read()
"""
    result = python("-W", "error", "-c", code)
    assert result.returncode == 0, result.stderr
    assert re.fullmatch(r"aquifer: 1 call,.*\n", result.stderr)


def test_the_run_survives_an_interrupt_and_ends_after_a_kill() -> None:
    code = """
import os, signal, sys, urllib.request, aquifer
aquifer.start(resume="kernel")
signal.signal(signal.SIGINT, lambda *_: None)
os.killpg(0, signal.SIGINT)
urllib.request.urlopen(os.environ["OPENAI_BASE_URL"] + "/models").read()
if os.fork() != 0:
    os.kill(os.getpid(), signal.SIGKILL)
sys.stdin.read()
"""
    with subprocess.Popen([sys.executable, "-c", code], stdin=subprocess.PIPE, start_new_session=True) as kernel:
        assert kernel.wait(PATIENCE) == -signal.SIGKILL
        # It waits until the first run has ended, although the forked child still lives.
        assert python("-c", "import aquifer; aquifer.start(resume='kernel')").returncode == 0
