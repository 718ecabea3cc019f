"""Three API keys of unequal quota get three times the calls that they allow at once."""

import asyncio
import contextlib
import functools
import itertools
import json
import ssl
import time
from collections import Counter
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import anthropic
import openai

import scenario
import servers
from processes import free_address
from report import goal, print_table, progress

QUOTAS = {"sk-first": 10, "sk-second": 20, "sk-third": 30}  # requests a minute, from token buckets that start full
CALLS = 3 * sum(QUOTAS.values())
LATENCY = 1
LEAST_SECONDS = 60 * (CALLS / sum(QUOTAS.values()) - 1) + LATENCY
MAX_RATIO = 1.1
# The runs overlap because they mostly wait, but each begins with a burst of CPU work that would distort another's.
STAGGER = 10

APIS = ["openai", "anthropic"]  # each has a provider, and a model of the same name
LITELLM_KEY = "sk-known-to-the-proxy-and-its-clients"
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # unused; without it, each client would load the CA bundle
OK = "success"

Providers = Mapping[str, scenario.Provider]  # by API


@dataclass(frozen=True)
class Endpoint:
    """Where the SDKs send their calls."""

    urls: Mapping[str, str]  # by API
    api_keys: Sequence[str]  # which the calls use in turn
    pid: int | None = None  # of the proxy

    def peak_memory(self) -> str:
        if self.pid is None:
            return ""
        status = dict(line.split(":", 1) for line in Path(f"/proc/{self.pid}/status").read_text().splitlines())
        return f"{int(status['VmHWM'].split()[0]) // 1024} MB"


Contender = Callable[[scenario.Programs, Providers], contextlib.AbstractAsyncContextManager[Endpoint]]


@contextlib.asynccontextmanager
async def round_robin(_: scenario.Programs, providers: Providers) -> AsyncIterator[Endpoint]:
    yield Endpoint({api: provider.url for api, provider in providers.items()}, list(QUOTAS))


@contextlib.asynccontextmanager
async def litellm(programs: scenario.Programs, providers: Providers, **settings: object) -> AsyncIterator[Endpoint]:
    """Runs LiteLLM's proxy with a deployment for each API key, as in docs.litellm.ai/docs/proxy/load_balancing."""
    bases = {"openai": f"{providers['openai'].url}/v1", "anthropic": providers["anthropic"].url}
    deployments = [
        {"model_name": api, "litellm_params": {"model": f"{api}/{api}", "api_base": base, "api_key": key, "rpm": rpm}}
        for api, base in bases.items()
        for key, rpm in QUOTAS.items()
    ]
    config = {"model_list": deployments, "router_settings": {"routing_strategy": "simple-shuffle", **settings}}
    address = free_address()
    host, port = address.split(":")
    command: list[str | Path] = [programs.litellm, "--config", "config", "--host", host, "--port", port]
    # The first variable stops the download of the price list. The others follow its advice for production.
    env = {"LITELLM_LOCAL_MODEL_COST_MAP": "True", "LITELLM_MODE": "PRODUCTION", "LITELLM_LOG": "ERROR"}
    ready_url = f"http://{address}/health/liveliness"
    async with servers.running(command, ready_url, json.dumps(config), LITELLM_MASTER_KEY=LITELLM_KEY, **env) as proxy:
        yield Endpoint(dict.fromkeys(APIS, f"http://{address}"), [LITELLM_KEY], proxy.pid)


@contextlib.asynccontextmanager
async def aquifer(programs: scenario.Programs, providers: Providers) -> AsyncIterator[Endpoint]:
    """Runs a node that is given the API keys, but not their quotas."""
    env = {f"KEY_{i}": key for i, key in enumerate(QUOTAS)}
    routes = {api: {"backends": [{"url": p.url, "api_key_env": name} for name in env]} for api, p in providers.items()}
    async with servers.node(programs.aquifer, routes, **env) as node:
        yield Endpoint({api: f"{node.url}/via/{api}" for api in APIS}, ["unused"], node.process.pid)


ENFORCE = ["enforce_model_rate_limits"]
CONTENDERS: dict[str, Contender] = {
    "Aquifer": aquifer,
    "The SDK alone, round robin": round_robin,
    "LiteLLM": functools.partial(litellm, num_retries=2),
    "LiteLLM, enforced limits": functools.partial(litellm, num_retries=2, optional_pre_call_checks=ENFORCE),
    "LiteLLM, 20 retries": functools.partial(litellm, num_retries=20),
}


@dataclass(frozen=True)
class Result:
    contender: str
    api: str
    outcomes: Counter[str]
    rejected: int  # by the provider
    seconds: float
    memory: str

    @property
    def successes(self) -> int:
        return self.outcomes[OK]

    def row(self) -> list[object]:
        ratio = f"{self.seconds / LEAST_SECONDS:.2f}" if self.successes == CALLS else ""
        return [self.contender, self.api, self.successes, self.rejected, f"{self.seconds:.1f}", ratio, self.memory]


async def call(api: str, url: str, api_key: str, number: int) -> str:
    """Makes a call with the SDK's default retries and timeouts. Returns OK, or the class of the error.

    Each call has its own client, because the CPU time of a shared connection pool grows with the square of its calls.
    """
    prompt = f"Describe product {number}."
    try:
        if api == "openai":
            connection = openai.DefaultAsyncHttpxClient(verify=TLS)
            async with openai.AsyncOpenAI(base_url=f"{url}/v1", api_key=api_key, http_client=connection) as gpt:
                await gpt.chat.completions.create(
                    model=api, max_tokens=100, messages=[{"role": "user", "content": prompt}]
                )
        else:
            transport = anthropic.DefaultAsyncHttpxClient(verify=TLS)
            async with anthropic.AsyncAnthropic(base_url=url, api_key=api_key, http_client=transport) as claude:
                await claude.messages.create(model=api, max_tokens=100, messages=[{"role": "user", "content": prompt}])
    except (openai.APIError, anthropic.APIError) as error:
        return type(error).__name__
    return OK


async def measure(name: str, api: str, endpoint: Endpoint, provider: scenario.Provider) -> Result:
    api_keys, start = itertools.cycle(endpoint.api_keys), time.monotonic()
    outcomes = Counter(await asyncio.gather(*(call(api, endpoint.urls[api], next(api_keys), n) for n in range(CALLS))))
    seconds = time.monotonic() - start
    progress(f"{name}, {api}: {dict(outcomes)} in {seconds:.1f} s")
    return Result(name, api, outcomes, (await provider.counts())["Rejected"], seconds, endpoint.peak_memory())


async def measure_all(programs: scenario.Programs) -> list[Result]:
    """Gives each contender its own providers, and starts all servers before the first call."""
    async with contextlib.AsyncExitStack() as stack:
        runs = []
        for name, contender in CONTENDERS.items():
            progress(f"{name}: starting")
            providers = {}
            for api in APIS:
                provider = scenario.provider(programs, QUOTAS, api=api, models=api, latency=f"{LATENCY}s")
                providers[api] = await stack.enter_async_context(provider)
            endpoint = await stack.enter_async_context(contender(programs, providers))
            runs += [(name, api, endpoint, providers[api]) for api in APIS]
        tasks = []
        for arguments in runs:
            tasks.append(asyncio.create_task(measure(*arguments)))
            await asyncio.sleep(STAGGER)
        return await asyncio.gather(*tasks)


async def run(programs: scenario.Programs) -> bool:
    results = await measure_all(programs)
    quotas = ", ".join(map(str, QUOTAS.values()))
    print(f"{CALLS} calls at once, on API keys that allow {quotas} a minute. They need {LEAST_SECONDS:g} s.\n")
    columns = ["", "SDK", "Succeed", "429s at the provider", "Seconds", "Ratio", "Peak memory"]
    print_table(columns, (result.row() for result in results))
    ours = [result for result in results if result.contender == "Aquifer"]
    timeouts = sum(result.outcomes["APITimeoutError"] for result in results)
    met = [
        goal(timeouts == 0, "no call times out, which would show that the machine is too busy for a comparison"),
        goal(all(r.successes == CALLS for r in ours), "every call through Aquifer succeeds"),
        goal(all(r.seconds <= MAX_RATIO * LEAST_SECONDS for r in ours), f"within {MAX_RATIO} times the least time"),
    ]
    return all(met)
