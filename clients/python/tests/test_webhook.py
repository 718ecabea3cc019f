import base64

import pytest

import aquifer
from conftest import SECRET
from servers import PATIENCE, Proxy, Received, Target

OTHER = "whsec_" + base64.b64encode(bytes(32)).decode()


@pytest.fixture
def hook(job: aquifer.Submission, target: Target, proxy: Proxy) -> Received:
    job["webhook_url"] = target.url + "/hook"
    with aquifer.Client(proxy.url) as client:
        client.wait(client.submit(**job)["job_id"])
    received = target.webhooks.get(timeout=PATIENCE)
    received.headers = {name.lower(): value for name, value in received.headers.items()}
    return received


def test_delivery_of_the_node_is_accepted(hook: Received) -> None:
    payload = aquifer.verify_webhook(hook.body, {name.title(): value for name, value in hook.headers.items()}, SECRET)
    assert payload["status"] == "completed"
    rotating = hook.headers | {"webhook-signature": "v1,AAAA " + hook.headers["webhook-signature"]}
    assert aquifer.verify_webhook(hook.body, rotating, f"{OTHER},{SECRET}") == payload


def test_changed_delivery_is_rejected(hook: Received) -> None:
    sent = int(hook.headers["webhook-timestamp"])
    for change in (
        {"webhook-id": "another"},
        {"webhook-timestamp": str(sent + 1)},
        {"webhook-timestamp": "soon"},
        {"webhook-signature": ""},
        {"webhook-signature": "v1,é"},
    ):
        with pytest.raises(aquifer.InvalidSignatureError):
            aquifer.verify_webhook(hook.body, hook.headers | change, SECRET)
    with pytest.raises(aquifer.InvalidSignatureError, match="does not match"):
        aquifer.verify_webhook(hook.body + b" ", hook.headers, SECRET)
    with pytest.raises(aquifer.InvalidSignatureError, match="does not match"):
        aquifer.verify_webhook(hook.body, hook.headers, OTHER)
    with pytest.raises(aquifer.InvalidSignatureError, match="'webhook-id' is missing"):
        aquifer.verify_webhook(hook.body, {}, SECRET)
    for now in (sent - 301, sent + 301):
        with pytest.raises(aquifer.InvalidSignatureError, match="within 300 s"):
            aquifer.verify_webhook(hook.body, hook.headers, SECRET, now=now)


@pytest.mark.parametrize("secret", ["", "whsec_", "whsec_c2hvcnQ=", "whsec_!", SECRET + ",", SECRET[6:]])
def test_invalid_secret_is_the_callers_error(secret: str) -> None:
    with pytest.raises(ValueError, match="secret must be whsec_"):
        aquifer.verify_webhook(b"{}", {}, secret)
