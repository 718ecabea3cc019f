"""boto3 against a mock of S3 and DynamoDB that verifies each signature. A signature covers the host and the path."""

import hashlib
import hmac
import os
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import boto3
from botocore.config import Config

import mocks
from arms import MB, Arm
from mocks import Request, Response

SECRET = "the-secret-of-the-mock"
ACCOUNT = {"aws_access_key_id": "MOCK", "aws_secret_access_key": SECRET, "region_name": "us-east-1"}
OBJECT_KEYS = [
    "plain",
    "a b+c",
    "größe/日本",
    "a//b",
    "a/../b",
    "./a",
    "100%2F",
    "a?b=c&d#e",
    "folder/",
    "via/service/a",
]
WRITES, WRITES_PER_SECOND = 20, 5


def is_signed(request: Request) -> bool:
    """Verifies Signature Version 4 over the bytes that arrived."""
    algorithm, _, parameters = request.headers["Authorization"].partition(" ")
    fields = dict(parameter.split("=") for parameter in parameters.split(", "))
    scope, names = fields["Credential"].partition("/")[2], fields["SignedHeaders"]
    path, _, query = request.target.partition("?")
    headers = "".join(f"{name}:{request.headers[name]}\n" for name in names.split(";"))
    body_hash = hashlib.sha256(request.body).hexdigest()
    canonical = "\n".join([request.method, path, "&".join(sorted(query.split("&"))), headers, names, body_hash])
    text = "\n".join([algorithm, request.headers["X-Amz-Date"], scope, hashlib.sha256(canonical.encode()).hexdigest()])
    digest = f"AWS4{SECRET}".encode()
    for part in *scope.split("/"), text:
        digest = hmac.digest(digest, part.encode(), "sha256")
    return digest.hex() == fields["Signature"]


class AWS:
    def __init__(self) -> None:
        self.objects: dict[str, bytes] = {}
        self.attempts: Counter[int] = Counter()  # by second
        self.written = 0

    def respond(self, request: Request) -> Response:
        if not is_signed(request):
            return Response(403, b"<Error><Code>SignatureDoesNotMatch</Code></Error>")
        if "X-Amz-Target" in request.headers:
            return self.put_item()
        path = request.target.partition("?")[0]
        if request.method == "PUT":
            self.objects[path] = request.body
            return Response(200)
        return Response(200, self.objects[path])

    def put_item(self) -> Response:
        headers = {"Content-Type": "application/x-amz-json-1.0"}
        second = int(time.monotonic())
        self.attempts[second] += 1
        if self.attempts[second] > WRITES_PER_SECOND:
            return mocks.json_response(400, {"__type": "com.amazon.coral.availability#ThrottlingException"}, headers)
        self.written += 1
        return mocks.json_response(200, {}, headers)

    def write_items(self, url: str, retries: int) -> str:
        config = Config(retries={"mode": "standard", "max_attempts": retries})
        dynamodb = boto3.client("dynamodb", endpoint_url=url, config=config, **ACCOUNT)
        with ThreadPoolExecutor(10) as pool:
            list(pool.map(lambda i: dynamodb.put_item(TableName="items", Item={"id": {"N": str(i)}}), range(WRITES)))
        return f"{self.written} written" if self.attempts.total() > self.written else "no write was throttled"


def store_objects(url: str, keys: list[str], size: int) -> str:
    s3 = boto3.client("s3", endpoint_url=url, **ACCOUNT)
    intact = 0
    for key in keys:
        data = os.urandom(size)
        s3.put_object(Bucket="bucket", Key=key, Body=data, Metadata={"owner": "ada"})
        head = s3.head_object(Bucket="bucket", Key=key)
        got = s3.get_object(Bucket="bucket", Key=key, ResponseContentDisposition='attachment; filename="a b"')
        if head["ContentLength"] == size and got["Body"].read() == data:
            intact += 1
    return f"{intact} intact"


async def run(arm: Arm) -> None:
    mock = AWS()
    small = mocks.play(arm, mock.respond, lambda url: store_objects(url, OBJECT_KEYS, 1000))
    await arm.check("boto3: signatures of S3 objects with unusual names", f"{len(OBJECT_KEYS)} intact", small)
    large = mocks.play(arm, mock.respond, lambda url: store_objects(url, ["large"], 100 * MB))
    await arm.check("boto3: an S3 object of 100 MB", "1 intact", large)
    retries = 0 if arm.nodes else 10  # the SDK's retries would hide a node that does not recognise the throttling
    throttled = mocks.play(arm, mock.respond, lambda url: mock.write_items(url, retries))
    await arm.check("boto3: DynamoDB's `ThrottlingException`", f"{WRITES} written", throttled)
