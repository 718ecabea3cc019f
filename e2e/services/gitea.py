"""Gitea with git, Git LFS and Chromium."""

import contextlib
import filecmp
import os
import shutil
import tempfile
from collections.abc import AsyncIterator
from pathlib import Path

import httpx
from playwright.async_api import async_playwright

import report
import servers
from arms import BACKEND, BACKEND_PORT, HOST, MB, Arm, execute

USER, PASSWORD = "ada", "the-password-at-gitea"
TOKEN = "the-token-of-the-test-nodes"
SAME = "same content"
MAX_GROWTH_MB = 50


def new_folder() -> Path:
    return Path(tempfile.mkdtemp(dir=Path.home()))


@contextlib.asynccontextmanager
async def server(arm: Arm) -> AsyncIterator[int]:
    """Runs Gitea with one account, and yields its process ID."""
    folder = new_folder()
    (folder / "app.ini").write_text(f"""
[server]
HTTP_ADDR = {HOST}
HTTP_PORT = {BACKEND_PORT}
ROOT_URL = {arm.url}/
DISABLE_SSH = true
LFS_START_SERVER = true
[database]
DB_TYPE = sqlite3
SQLITE_JOURNAL_MODE = WAL
[security]
INSTALL_LOCK = true
[git.config]
core.compression = 0
""")
    unprivileged = ["unshare", "--map-user=nobody"]  # the harness is root in its namespace, and Gitea must not be
    gitea = [*unprivileged, "gitea", f"--work-path={folder}", f"--config={folder}/app.ini"]
    # Real clients have processors of their own. Here they would wait for Gitea's, which would count as a page's time.
    async with servers.running(["nice", *gitea, "web"], f"{BACKEND}/api/healthz", HOME=str(folder)) as process:
        account = [f"--username={USER}", f"--password={PASSWORD}", "--email=ada@example.com"]
        await execute(*gitea, "admin", "user", "create", *account, "--must-change-password=false")
        for setting in ("user.name", USER), ("user.email", "ada@example.com"), ("core.compression", "0"):
            await execute("git", "config", "--global", *setting)
        await execute("git", "lfs", "install", "--skip-repo", cwd=folder)
        yield process.pid


async def api(arm: Arm, method: str, path: str, **fields: object) -> None:
    async with httpx.AsyncClient(auth=(USER, PASSWORD), timeout=None) as client:
        (await client.request(method, f"{arm.url}/api/v1{path}", json=fields)).raise_for_status()


def remote(arm: Arm, name: str, password: str = PASSWORD) -> str:
    return f"{arm.url.replace('//', f'//{USER}:{password}@')}/{USER}/{name}.git"


async def push(arm: Arm, name: str, megabytes: int, lfs: bool = False) -> Path:
    """Creates a private repository with a file of random bytes, and returns that file."""
    await api(arm, "POST", "/user/repos", name=name, private=True)
    folder = new_folder()
    with (folder / "data").open("wb") as data:
        data.writelines(os.urandom(MB) for _ in range(megabytes))
    await execute("git", "init", "--initial-branch=main", cwd=folder)
    if lfs:
        await execute("git", "lfs", "track", "data", cwd=folder)
    await execute("git", "add", ".", cwd=folder)
    await execute("git", "commit", "--message=Add data", cwd=folder)
    await execute("git", "push", remote(arm, name), "main", cwd=folder)
    return folder / "data"


async def clone(url: str, original: Path, *options: str) -> str:
    folder = new_folder()
    await execute("git", "clone", "--quiet", *options, url, folder)
    return SAME if filecmp.cmp(original, folder / "data", shallow=False) else "different content"


async def round_trip(arm: Arm, name: str, megabytes: int, lfs: bool = False) -> str:
    original = await push(arm, name, megabytes, lfs)
    return await clone(remote(arm, name), original)


async def clone_renamed(arm: Arm) -> str:
    original = await push(arm, "old", 1)
    await api(arm, "PATCH", f"/repos/{USER}/old", name="new", private=False)
    return await clone(remote(arm, "old"), original)


async def clone_with_token(arm: Arm) -> str:
    async with arm.front({"url": BACKEND}):
        original = await push(arm, "public", 1)
        await api(arm, "PATCH", f"/repos/{USER}/public", private=False)
    async with arm.front({"url": BACKEND}, AQUIFER_API_TOKENS=TOKEN):
        if arm.nodes:
            with contextlib.suppress(RuntimeError):
                await clone(remote(arm, "public"), original)
                return "cloned without the token"
        return await clone(remote(arm, "public", TOKEN), original)


async def clone_with_both_credentials(arm: Arm) -> str:
    async with arm.front({"url": BACKEND}):
        original = await push(arm, "private", 1, lfs=True)
    async with arm.front({"url": BACKEND}, AQUIFER_API_TOKENS=TOKEN):
        return await clone(remote(arm, "private"), original, f"--config=http.extraHeader=X-Aqueduct-Token: {TOKEN}")


async def log_in(arm: Arm) -> str:
    await api(arm, "POST", "/user/repos", name="listed", private=True)
    async with async_playwright() as playwright:
        browser = await playwright.chromium.launch(executable_path=shutil.which("chromium"))
        page = await browser.new_page()
        page.set_default_timeout(90_000)
        await page.goto(f"{arm.url}/user/login")
        await page.fill("#user_name", USER)
        await page.fill("#password", PASSWORD)
        await page.press("#password", "Enter")
        # A script fetches the dashboard's repositories with the session's cookie. This one is private.
        await page.locator("#dashboard-repo-list").get_by_text(f"{USER}/listed").wait_for()
        return "dashboard" if page.url == f"{arm.url}/" else f"ended at {page.url}"


async def run(arm: Arm) -> None:
    for way in arm, arm.under_via():
        if way.via:
            front = way.front({"url": BACKEND, "api": "http"})
        else:
            front = way.front({"urls": [BACKEND], "max_concurrent": 2, "anonymous": True}, AQUIFER_API_TOKENS=TOKEN)
        async with server(way):
            async with front:
                await way.check("Gitea: a push and a clone of 60 MB", SAME, round_trip(way, "large", 60))
                await way.check("Gitea: 60 MB in LFS", SAME, round_trip(way, "lfs", 60, lfs=True))
                await way.check("Gitea: a renamed repository", SAME, clone_renamed(way))
                if not way.via:  # a backend's scripts must not run at the origin of the node's API
                    await way.check("Gitea: a login in Chromium", "dashboard", log_in(way), timeout=180)
            await way.check("Gitea: the node's token as git's password", SAME, clone_with_token(way))
            await way.check("Gitea: the node's token and Gitea's password", SAME, clone_with_both_credentials(way))


def memory_mb(pid: int, field: str) -> float:
    status = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
    return int(status[field].removesuffix("kB")) / 1024


async def measured_round_trip(arm: Arm) -> str:
    # By default, a node with memory to spare lets 100 MB of garbage gather, which would hide a buffered body.
    async with server(arm), arm.front({"urls": [BACKEND]}, GOGC="80") as pids:
        before = {pid: memory_mb(pid, "VmRSS") for pid in pids}
        result = await round_trip(arm, "huge", 500)
        growth = [round(memory_mb(pid, "VmHWM") - before[pid]) for pid in pids]
    if growth:
        report.progress(f"  each node's peak memory above its start, in MB: {growth}")
    return result if all(mb < MAX_GROWTH_MB for mb in growth) else f"a node grew by {max(growth)} MB"


async def run_memory(arm: Arm) -> None:
    name = f"Gitea: a push and a clone of 500 MB, in under {MAX_GROWTH_MB} MB of memory"
    await arm.check(name, SAME, measured_round_trip(arm), timeout=900)
