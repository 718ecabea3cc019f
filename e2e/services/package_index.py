"""pip against a package index, which redirects to its files."""

import hashlib
import io
import os
import subprocess
import sys
import tempfile
import zipfile
from pathlib import Path

import mocks
from arms import MB, Arm
from mocks import Request, Response

WHEEL = "sample-1.0-py3-none-any.whl"


class Index:
    def __init__(self) -> None:
        self.data = os.urandom(40 * MB)
        archive = io.BytesIO()
        with zipfile.ZipFile(archive, "w") as wheel:
            wheel.writestr("sample/data", self.data)
            wheel.writestr("sample-1.0.dist-info/METADATA", "Metadata-Version: 2.1\nName: sample\nVersion: 1.0\n")
            wheel.writestr("sample-1.0.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\n")
            wheel.writestr("sample-1.0.dist-info/RECORD", "")
        link = f'<a href="../../packages/{WHEEL}#sha256={hashlib.sha256(archive.getvalue()).hexdigest()}">{WHEEL}</a>'
        self.pages = {
            "/simple/sample/": Response(200, link.encode(), {"Content-Type": "text/html"}),
            f"/packages/{WHEEL}": Response(302, headers={"Location": f"/files/{WHEEL}"}),
            f"/files/{WHEEL}": Response(200, archive.getvalue()),
        }

    def respond(self, request: Request) -> Response:
        return self.pages.get(request.target, Response(404))

    def install(self, url: str) -> str:
        with tempfile.TemporaryDirectory() as target:
            command = [sys.executable, "-m", "pip", "install", "--no-cache-dir", "--disable-pip-version-check"]
            command += ["--retries=0", f"--index-url={url}/simple", f"--target={target}", "sample"]
            pip = subprocess.run(command, env={"PIP_CONFIG_FILE": os.devnull}, capture_output=True, check=False)
            if pip.returncode:
                raise RuntimeError(pip.stderr.decode())
            return "installed" if Path(target, "sample/data").read_bytes() == self.data else "different content"


async def run(arm: Arm) -> None:
    index = Index()
    for way in arm, arm.under_via():
        await way.check("pip: a wheel of 40 MB", "installed", mocks.play(way, index.respond, index.install))
