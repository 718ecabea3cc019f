import json
import threading

import aquifer
from servers import PATIENCE, Reply, Target


def test_an_observer_leaves_the_webhook_alone(
    client: aquifer.Client, job: aquifer.Submission, target: Target, gate: threading.Event
) -> None:
    target.replies.append(Reply(start=gate))
    job["webhook_url"] = target.url + "/hook"
    job_id = client.submit(**job)["job_id"]
    for _ in client.events(job_id, observe=True):
        gate.set()
    assert json.loads(target.webhooks.get(timeout=PATIENCE).body)["job_id"] == job_id
