"""The official MCP conformance suite."""

import json
import re
import subprocess
from pathlib import Path

import pytest

CONFORMANCE = str(Path(__file__).parents[1] / "node_modules/.bin/conformance")

# The first pattern that matches a scenario gives the reason why it does not apply.
EXCLUDED = {
    "tools-call-|json-schema-|elicitation-|resources-read-|resources-templates-read": (
        "needs a tool or a resource of the suite's own example server"
    ),
    "prompts-get-|completion-|resources-(un)?subscribe": "needs a capability that the node does not declare",
    "server-sse-": "needs sessions, and the endpoint is stateless",
}


def scenarios() -> list[str]:
    listing = subprocess.run([CONFORMANCE, "list", "--server"], check=True, capture_output=True, text=True).stdout
    names = re.findall(r"^  - (\S+)", listing, re.MULTILINE)
    assert names, listing
    return names


@pytest.mark.parametrize("scenario", scenarios())
def test_scenario(scenario: str, open_node: str, tmp_path: Path) -> None:
    for pattern, reason in EXCLUDED.items():
        if re.match(pattern, scenario):
            pytest.skip(reason)
    command = [CONFORMANCE, "server", "--url", open_node + "/mcp", "--scenario", scenario, "-o", str(tmp_path)]
    subprocess.run(command, check=True, timeout=60)
    (report,) = tmp_path.glob("*/checks.json")
    assert {check["status"] for check in json.loads(report.read_text())} - {"INFO"} == {"SUCCESS"}
