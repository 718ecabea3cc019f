"""Keeps the results that have arrived before their turn."""

import json
import struct
import tempfile
from contextlib import suppress
from typing import IO, cast

from ._schema import Job

_MEMORY_BYTES = 8 << 20
_JOB_BYTES = 4 << 10  # the memory of a job without its body
_ENTRY = struct.Struct("=qq")  # the offset and the length of a job in the data file


class Spool:
    """Finished jobs by position. Those that exceed the memory limit go to a temporary file, and so does their index."""

    def __init__(self) -> None:
        self._memory: dict[int, Job] = {}
        self._bytes = 0
        self._files: tuple[IO[bytes], IO[bytes]] | None = None  # the index and the data
        self._on_disk = 0

    def put(self, position: int, job: Job) -> None:
        if not self._memory or self._bytes + _size(job) <= _MEMORY_BYTES:
            self._memory[position] = job
            self._bytes += _size(job)
            return
        try:
            self._files = self._files or (tempfile.TemporaryFile(), tempfile.TemporaryFile())  # noqa: SIM115
            index, data = self._files
            index.seek(position * _ENTRY.size)
            index.write(_ENTRY.pack(data.seek(0, 2), data.write(json.dumps(job).encode())))
            index.flush()
            data.flush()
        except OSError as error:
            message = f"cannot keep a result until its turn: {error.strerror}"
            raise OSError(error.errno, message, tempfile.gettempdir()) from error
        self._on_disk += 1

    def pop(self, position: int) -> Job | None:
        """Remove a job, or return None if it has not arrived. Each position is removed once."""
        if job := self._memory.pop(position, None):
            self._bytes -= _size(job)
            return job
        if not self._files:
            return None
        index, data = self._files
        index.seek(position * _ENTRY.size)
        offset, length = _ENTRY.unpack(index.read(_ENTRY.size).ljust(_ENTRY.size, b"\0"))
        if not length:
            return None
        data.seek(offset)
        job = cast(Job, json.loads(data.read(length)))
        self._on_disk -= 1
        if not self._on_disk:
            self.close()
        return job

    def close(self) -> None:
        """Delete the files."""
        for file in self._files or ():
            with suppress(OSError):  # a write has failed before
                file.close()
        self._files = None


def _size(job: Job) -> int:
    if job.get("job_gone"):
        return _JOB_BYTES
    return _JOB_BYTES + len(job["result"]["body"]) + len(job["result"].get("decoded_body", ""))
