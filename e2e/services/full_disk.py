"""Gitea behind nodes whose disk is full. Its visitors must notice nothing, and leave no secret at a node."""

import contextlib
import tempfile
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from unittest import mock

import httpx

import gitea
from arms import BACKEND, HOST, MB, Arm, execute

PRIVATE_TEXT = "the-description-of-a-private-repository"


@contextlib.asynccontextmanager
async def small_disk() -> AsyncIterator[Path]:
    folder = gitea.new_folder()
    await execute("mount", "--types=tmpfs", "--options=size=400m", "tmpfs", folder)
    try:
        yield folder
    finally:
        await execute("umount", folder)


def fill(disk: Path) -> None:
    with contextlib.suppress(OSError), (disk / "filler").open("ab", buffering=0) as filler:
        while True:
            filler.write(bytes(MB))


async def visit(arm: Arm, name: str) -> list[str]:
    """Pushes, clones, logs in and reads private pages. Returns the secrets that have passed the nodes."""
    if await gitea.round_trip(arm, name, 5) != gitea.SAME:
        raise RuntimeError("the clone differs from the push")
    await gitea.api(arm, "PATCH", f"/repos/{gitea.USER}/{name}", description=PRIVATE_TEXT)
    async with httpx.AsyncClient(base_url=arm.url, timeout=30, follow_redirects=True) as browser:
        await browser.post("/user/login", data={"user_name": gitea.USER, "password": gitea.PASSWORD})
        for _ in range(30):
            page = (await browser.get(f"/{gitea.USER}/{name}")).raise_for_status()
            if PRIVATE_TEXT not in page.text:
                raise RuntimeError("the private page lacks its text")
        return [gitea.PASSWORD, PRIVATE_TEXT, browser.cookies["i_like_gitea"]]


async def find_secrets(secrets: Sequence[str], disk: Path, nodes: int) -> str:
    """Searches the nodes' files, and all that their APIs show of the requests."""
    places = {str(path): path.read_bytes() for path in disk.rglob("*") if path.is_file()}
    async with httpx.AsyncClient() as client:
        for api in (f"http://{HOST}:{8080 + i}" for i in range(nodes)):
            jobs = (await client.get(f"{api}/jobs?limit=200")).raise_for_status().json()["jobs"]
            paths = [f"/jobs/{job['job_id']}{part}" for job in jobs for part in ("", "/response", "/stream")]
            for path in ["/jobs", "/routes", "/usage", "/metrics", *paths]:
                places[api + path] = (await client.get(api + path)).content
    found = [place for place, content in places.items() if any(secret.encode() in content for secret in secrets)]
    return f"a secret in {found[0]}" if found else "no secret"


async def visit_until_full(arm: Arm) -> str:
    async with gitea.server(arm), small_disk() as disk, contextlib.AsyncExitStack() as stack:
        with mock.patch.object(tempfile, "tempdir", str(disk)):  # the nodes get their folders there
            await stack.enter_async_context(arm.front({"urls": [BACKEND], "max_concurrent": 6}))
        secrets = await visit(arm, "before")
        fill(disk)
        secrets += await visit(arm, "full")
        (disk / "filler").unlink()
        return await find_secrets(secrets, disk, arm.nodes)


async def run(arm: Arm) -> None:
    name = "Gitea: a push, a clone, a login and pages on a full disk"
    await arm.check(name, "no secret", visit_until_full(arm), timeout=300)
