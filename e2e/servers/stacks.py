"""The real servers. Each run has a network of its own, so their address is fixed."""

import asyncio
import contextlib
import os
import signal
import subprocess
import sys
from pathlib import Path

from processes import Program

PORT = "3000"
ADDRESS = f"127.0.0.1:{PORT}"
BACKEND = f"http://{ADDRESS}"
APPS = Path(__file__).parent / "apps"
SPRING_SITE = Path(__file__).parents[2] / ".tools/e2e-spring"
APACHE_MODULES = Path("/usr/lib/apache2/modules")


def server(*command: str | Path, **env: str) -> Program:
    return Program(command, f"{BACKEND}/", {"HOME": str(Path.home()), **env})


def apache(workers: int) -> Program:
    """Serves PHP pages, and the files and Git repositories of the home folder."""
    env = {
        "ADDRESS": ADDRESS,
        "APPS": str(APPS),
        "MODULES": str(APACHE_MODULES),
        "PHP_MODULE": str(max(APACHE_MODULES.glob("libphp*.so"))),
        "WORKERS": str(workers),
    }
    return server("apache2", "-DFOREGROUND", "-f", APPS / "apache.conf", **env)


def puma(threads: int) -> Program:
    return server("puma", f"--bind=tcp://{ADDRESS}", f"--threads={threads}:{threads}", APPS / "config.ru")


def node_js(app: str) -> Program:
    return server("node", APPS / f"{app}.ts", PORT=PORT)


def python(module: str, *args: str) -> Program:
    return server(sys.executable, "-B", "-m", module, *args, PYTHONPATH=str(APPS))


def gunicorn(workers: int, threads: int = 1) -> Program:
    size = f"--workers={workers}", f"--threads={threads}"
    return python("gunicorn", f"--bind={ADDRESS}", "--preload", *size, "django_site:wsgi")


def uvicorn(app: str) -> Program:
    return python("uvicorn", f"--port={PORT}", app)


def uwsgi(workers: int) -> Program:
    """In HTTP mode, uWSGI closes each connection after one response, and does not announce that.

    Its plugin embeds Debian's Python, so the site runs on Debian's Django.
    """
    flags = "--plugins=http,python3", f"--http={ADDRESS}", f"--processes={workers}", "--module=django_site:wsgi"
    return server("uwsgi", *flags, PYTHONPATH=str(APPS), PYTHONDONTWRITEBYTECODE="1")


def spring_boot() -> Program:
    """The optimizing compiler is off, because it would take CPU time from the other trials."""
    classes = f"{SPRING_SITE}/classes:{SPRING_SITE}/lib/*"
    return server("java", "-XX:TieredStopAtLevel=1", "-cp", classes, "example.Site", f"--server.port={PORT}")


async def execute(*command: str | Path) -> str:
    """Runs a program in the home folder, and returns its output. It raises ChildProcessError if the program fails."""
    process = await asyncio.create_subprocess_exec(
        *command,
        cwd=Path.home(),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        process_group=0,
    )
    try:
        output, _ = await process.communicate()
    except asyncio.CancelledError:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)  # a child of git holds the connection
        await process.communicate()
        raise
    if process.returncode:
        raise ChildProcessError(f"{command[0]}: {output.decode(errors='replace')}")
    return output.decode()


async def create_repository() -> None:
    """Creates project.git, whose branch old is one commit behind main."""
    Path.home().joinpath(".gitconfig").write_text("[user]\nname = Ada\nemail = ada@example.com\n")
    await execute("git", "init", "--initial-branch=main", "project.git")
    for command in "commit --allow-empty --message=First", "branch old", "commit --allow-empty --message=Second":
        await execute("git", "-C", "project.git", *command.split())


async def delay_clones(seconds: int) -> None:
    hook = f"CLONE_SECONDS={seconds} '{APPS}/slow-pack'"
    await execute("git", "config", "--global", "uploadpack.packObjectsHook", hook)
