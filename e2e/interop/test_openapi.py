"""Schemathesis against /openapi.json. schemathesis.toml has the checks that are left out, with the reasons."""

import subprocess
import sys
from pathlib import Path

import httpx
from conftest import TOKEN, Mock, running_node


def test_every_operation(mock: Mock, tmp_path: Path) -> None:
    config = tmp_path / "aquifer.yaml"
    config.write_text(f'routes:\n  mock: {{url: "{mock.url}"}}\n')
    with running_node(tmp_path, CONFIG_PATH=str(config), AQUIFER_ADMIN_TOKENS=TOKEN) as node:
        job = {"user_id": "ada", "idempotent_key": "known", "method": "GET", "url": mock.url}
        receipt = httpx.post(node + "/jobs", json=job, headers={"X-Aqueduct-Token": TOKEN}).json()
        schemathesis = Path(sys.executable).with_name("schemathesis")
        options = Path(__file__).with_name("schemathesis.toml")
        subprocess.run(
            [schemathesis, "--config-file", options, "run", node + "/openapi.json"],
            env={"TOKEN": TOKEN, "JOB_ID": receipt["job_id"], "MOCK_URL": mock.url},
            cwd=tmp_path,
            check=True,
            timeout=600,
        )
