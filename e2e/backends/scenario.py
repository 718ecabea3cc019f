"""What the scenarios share."""

import contextlib
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass
from pathlib import Path

import servers
from processes import free_address

AMPLE = 100_000  # requests a minute


@dataclass(frozen=True)
class Programs(servers.Programs):
    provider: Path
    litellm: Path
    baseline: Path | None  # another build of Aquifer


@dataclass(frozen=True)
class Provider:
    url: str

    async def counts(self) -> dict[str, int]:
        """Returns the calls that were Executed, Rejected and Aborted."""
        counts: dict[str, int] = (await servers.get(f"{self.url}/counts")).json()
        return counts


@contextlib.asynccontextmanager
async def provider(programs: Programs, quotas: Mapping[str, int], **flags: str) -> AsyncIterator[Provider]:
    """Runs a simulated provider. quotas has the requests a minute of each API key. provider/main.go lists the flags."""
    address = free_address()
    command: list[str | Path] = [programs.provider, f"-listen={address}"]
    command += [f"-{name}={value}" for name, value in flags.items()]
    command += [f"{key}={quota}" for key, quota in quotas.items()]
    async with servers.running(command, f"http://{address}/counts"):
        yield Provider(f"http://{address}")
