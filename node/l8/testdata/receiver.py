#!/usr/bin/env python3
"""A webhook receiver for L8 0.2. It needs the package cryptography.

    receiver.py serve SENDER_URL [--port PORT] [--plaintext]
    receiver.py vectors vectors.json

serve prints its URL, and then one line of JSON for each delivery that it accepts. Its keys last for one run.
vectors prints the verdict on each delivery in a file of test vectors.
"""

import argparse
import base64
import hashlib
import json
import re
import time
import urllib.request
from http.server import BaseHTTPRequestHandler, HTTPServer

from cryptography.exceptions import InvalidSignature, InvalidTag
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

TOLERANCE = 300  # seconds
ENCRYPTION = "x25519-hkdf-sha256-aes256gcm"
INVALID = (ValueError, KeyError, TypeError, InvalidSignature, InvalidTag)


def encode(data):
    return base64.b64encode(data).decode()


def decode(text):
    return base64.b64decode(text, validate=True)


def public_bytes(key):
    return key.public_key().public_bytes(serialization.Encoding.Raw, serialization.PublicFormat.Raw)


class Receiver:
    def __init__(self, sender_key, encryption_key, clock=time.time):
        """sender_key is a function that returns the sender's current public key. encryption_key may be None."""
        self.identity = Ed25519PrivateKey.generate()
        self.fetch_sender_key = sender_key
        self.sender_key = None
        self.encryption_key = encryption_key
        self.clock = clock
        self.used = {}  # nonces and delivery IDs, with the time when each expires

    def metadata(self):
        metadata = {
            "protocol_version": "0.2",
            "service_name": "python-receiver",
            "public_key": encode(public_bytes(self.identity)),
            "challenge_endpoint": "/l8/challenge",
            "supported_algorithms": ["ed25519"],
            "capabilities": ["signed_payloads"],
        }
        if self.encryption_key:
            metadata["capabilities"].append("encrypted_payloads")
            metadata["encryption_public_key"] = encode(public_bytes(self.encryption_key))
        return metadata

    def respond(self, challenge):
        self.check_time(challenge["timestamp"])
        message = f"{challenge['challenge_id']}:{challenge['nonce']}".encode()
        Ed25519PublicKey.from_public_bytes(decode(challenge["sender_public_key"])).verify(decode(challenge["signature"]), message)
        self.use_once("nonce", challenge["nonce"])
        return {
            "challenge_id": challenge["challenge_id"],
            "nonce": challenge["nonce"],
            "receiver_signature": encode(self.identity.sign(message)),
            "receiver_public_key": encode(public_bytes(self.identity)),
        }

    def verify(self, headers, body):
        """Returns the payload of a delivery, or raises one of INVALID."""
        delivery_id, timestamp = headers.get("X-L8-Delivery-Id", ""), headers.get("X-L8-Timestamp", "")
        if not re.fullmatch(r"[^.:]+", delivery_id):
            raise ValueError("invalid delivery ID")
        self.check_time(int(timestamp))
        message = f"{delivery_id}.{timestamp}.{encode(hashlib.sha256(body).digest())}".encode()
        if not self.sender_key or encode(self.sender_key[:8]) != headers.get("X-L8-Key-Id"):
            self.sender_key = self.fetch_sender_key()
        Ed25519PublicKey.from_public_bytes(self.sender_key).verify(decode(headers.get("X-L8-Signature", "")), message)
        if headers.get("X-L8-Encryption") != (ENCRYPTION if self.encryption_key else None):
            raise ValueError("wrong encryption")
        if self.encryption_key:
            body = self.decrypt(headers, body, f"{delivery_id}.{timestamp}".encode())
        self.use_once("delivery", delivery_id)
        return body

    def decrypt(self, headers, body, additional_data):
        ephemeral = decode(headers.get("X-L8-Ephemeral-Key", ""))
        shared = self.encryption_key.exchange(X25519PublicKey.from_public_bytes(ephemeral))
        salt = ephemeral + public_bytes(self.encryption_key)
        key = HKDF(hashes.SHA256(), 32, salt, b"l8/0.2 payload").derive(shared)
        return AESGCM(key).decrypt(decode(headers.get("X-L8-Nonce", "")), body, additional_data)

    def check_time(self, timestamp):
        if not abs(timestamp - self.clock()) <= TOLERANCE:
            raise ValueError("stale timestamp")

    def use_once(self, kind, value):
        now = self.clock()
        self.used = {key: expires for key, expires in self.used.items() if expires >= now}
        if (kind, value) in self.used:
            raise ValueError(f"replayed {kind}")
        self.used[kind, value] = now + 2 * TOLERANCE


def serve(args):
    def sender_key():
        with urllib.request.urlopen(args.sender + "/.well-known/l8", timeout=5) as response:
            return decode(json.load(response)["public_key"])

    receiver = Receiver(sender_key, None if args.plaintext else X25519PrivateKey.generate())

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            if self.path == "/.well-known/l8":
                self.reply(200, receiver.metadata())
            else:
                self.reply(404, {"error": "not found"})

        def do_POST(self):
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            challenge = self.path == "/l8/challenge"
            try:
                if challenge:
                    self.reply(200, receiver.respond(json.loads(body)))
                else:
                    print(receiver.verify(self.headers, body).decode(), flush=True)
                    self.reply(200, {})
            except INVALID as error:
                self.reply(400 if challenge else 401, {"error": str(error) or type(error).__name__})
            except OSError:
                self.reply(503, {"error": "the sender's key is not available"})

        def reply(self, status, document):
            body = json.dumps(document).encode()
            self.send_response(status)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    server = HTTPServer(("127.0.0.1", args.port), Handler)
    print(f"http://127.0.0.1:{server.server_port}", flush=True)
    server.serve_forever()


def vectors(args):
    with open(args.file) as file:
        suite = json.load(file)
    for vector in suite["deliveries"]:
        key = X25519PrivateKey.from_private_bytes(decode(suite["encryption_private_key"])) if vector["receiver_encrypts"] else None
        receiver = Receiver(lambda: decode(suite["sender_public_key"]), key, lambda: suite["now"])
        try:
            verdict = "valid " + encode(receiver.verify(vector["headers"], decode(vector["body"])))
        except INVALID:
            verdict = "invalid"
        print(f"{vector['name']}: {verdict}")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    commands = parser.add_subparsers(required=True, dest="command")
    command = commands.add_parser("serve")
    command.add_argument("sender", help="base URL of the node")
    command.add_argument("--port", type=int, default=0)
    command.add_argument("--plaintext", action="store_true", help="do not request encryption")
    command.set_defaults(run=serve)
    command = commands.add_parser("vectors")
    command.add_argument("file")
    command.set_defaults(run=vectors)
    args = parser.parse_args()
    args.run(args)


if __name__ == "__main__":
    main()
