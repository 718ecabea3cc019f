"""Points the SDK clients that exist before a run at its node. They have already read the environment."""

import gc
import json
import sys
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, suppress
from typing import Any

_SDKS = {
    "openai": ("OPENAI_BASE_URL", ("OpenAI", "AsyncOpenAI")),
    "anthropic": ("ANTHROPIC_BASE_URL", ("Anthropic", "AsyncAnthropic")),
}


def route_clients(before: Mapping[str, str], after: Mapping[str, str], undo: ExitStack) -> list[str]:
    """Give each client the base URL in after, if that leads to the client's own target. Closing undo reverts this.

    Return the class names of the clients that bypass the node.
    """
    enclosing_targets, targets = _targets(before), _targets(after)
    bypassing = set()
    for variable, client in _clients():
        earlier, routed = _base_url(client), after.get(variable, "").rstrip("/")
        if targets.get(routed) == enclosing_targets.get(earlier, earlier) and not _has_proxy(client):
            with suppress(AttributeError):  # the client behind openai.chat has no working setter
                client.base_url = routed
                undo.callback(_restore, client, routed, earlier)
        if not _base_url(client).startswith(tuple(targets)):
            bypassing.add(type(client).__name__)
    return sorted(bypassing)


def _restore(client: Any, routed: str, earlier: str) -> None:  # noqa: ANN401
    if _base_url(client) == routed:  # otherwise the program has set it since
        client.base_url = earlier


def _targets(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the target of each base URL that a run has set."""
    targets: dict[str, str] = json.loads(environment.get("AQUIFER_RUN_TARGETS", "{}"))
    return {url.rstrip("/"): target.rstrip("/") for url, target in targets.items()}


def _clients() -> Iterator[tuple[str, Any]]:
    """Yield each client with the variable that its SDK reads."""
    variables = {
        getattr(sys.modules[module], name): variable
        for module, (variable, names) in _SDKS.items()
        for name in names
        if hasattr(sys.modules.get(module), name)
    }
    if not variables:
        return
    gc.collect()  # an unused client has reference cycles
    classes = tuple(variables)
    for value in gc.get_objects():
        if issubclass(type(value), classes):  # isinstance would evaluate lazy proxies
            yield next(variables[c] for c in classes if isinstance(value, c)), value


def _base_url(client: object) -> str:
    return str(getattr(client, "base_url", "")).rstrip("/")


def _has_proxy(client: object) -> bool:
    """Report whether the client may send the node's calls to a proxy, which cannot reach this machine's loopback."""
    mounts = getattr(getattr(client, "_client", None), "_mounts", None)
    return mounts is None or any(mounts.values())
