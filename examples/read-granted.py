#!/usr/bin/env python3
"""
Reads what is for clients with a grant, with JSON over HTTP: without the SDK, by Python and the command openssl.

  read-granted.py API register                      makes reader.pem, and prints what an operator needs to add the client
  read-granted.py API value CLIENT NAMESPACE KEY    the newest value under a key; `cipherlog watch --json` shows keys
  read-granted.py API leaf CLIENT LEAF              one leaf with its contents

API is the address of a node, such as https://127.0.0.1:7101. What comes back is ciphertext: to open it takes keys too.
docs/reference/formats/read-request.md lists the fields that are signed.
"""
import base64, hashlib, json, os, ssl, subprocess, sys, tempfile, time, urllib.error, urllib.request

key_file = "reader.pem"


def openssl(*arguments):
    return subprocess.run(["openssl", *arguments], check=True, stdout=subprocess.PIPE).stdout


def ask(api, call, message):
    url = f"{api}/cipherlog.v1.CipherlogService/{call}"
    request = urllib.request.Request(url, json.dumps(message).encode(), {"content-type": "application/json"})
    # The certificates of nodes are self-signed. With one of a CA, leave the context out.
    context = ssl._create_unverified_context()
    try:
        return json.load(urllib.request.urlopen(request, context=context))
    except urllib.error.HTTPError as error:
        sys.exit(f"{error.code}: {error.read().decode()}")


def cbor(value):
    """Deterministic CBOR (RFC 8949, 4.2.1) of what signed requests are made of."""

    def head(major, number):
        if number < 24:
            return bytes([major << 5 | number])
        size = next(size for size in (1, 2, 4, 8) if number < 256**size)
        return bytes([major << 5 | 23 + size.bit_length()]) + number.to_bytes(size, "big")

    if isinstance(value, bool):
        return b"\xf5" if value else b"\xf4"
    if isinstance(value, int):
        return head(0, value)
    if isinstance(value, bytes):
        return head(2, len(value)) + value
    if isinstance(value, str):
        return head(3, len(value.encode())) + value.encode()
    if isinstance(value, list):
        return head(4, len(value)) + b"".join(map(cbor, value))
    return head(5, len(value)) + b"".join(cbor(key) + cbor(value[key]) for key in sorted(value))


def sign(label, value):
    """Ed25519 over label, a zero byte, and the SHA-256 of the value in CBOR."""
    with tempfile.NamedTemporaryFile() as file:
        file.write(f"cipherlog/v1/{label}\0".encode() + hashlib.sha256(cbor(value)).digest())
        file.flush()
        return openssl("pkeyutl", "-sign", "-inkey", key_file, "-rawin", "-in", file.name)


def text(data):
    return base64.b64encode(data).decode()


def register(api):
    if not os.path.exists(key_file):
        openssl("genpkey", "-algorithm", "ed25519", "-out", key_file)
    public_key = openssl("pkey", "-in", key_file, "-pubout", "-outform", "DER")[-32:]
    client_role = 4
    possession = sign("pop", [cluster(api), client_role, public_key])
    print(f"--public-key {public_key.hex()} --possession {possession.hex()}")


def cluster(api):
    return bytes.fromhex(ask(api, "Status", {})["cluster"])


def read(api, call, number, client, message, fields):
    """`fields` says the same as `message`, by the numbers of docs/reference/formats/read-request.md."""
    client, now = bytes.fromhex(client), int(time.time() * 1000)
    request = {0: 1, 1: cluster(api), 2: client, 3: now, 4: number, **fields}
    reader = {"client": text(client), "time": str(now), "signature": text(sign("read-request", request))}
    print(json.dumps(ask(api, call, {**message, "reader": reader})))


def value(api, client, namespace, key):
    key = bytes.fromhex(key)
    message = {"namespace": namespace, "key": text(key), "linearizable": True}
    read(api, "GetValue", 1, client, message, {6: namespace, 7: key, 8: True})


def leaf(api, client, leaf):
    read(api, "GetLeaf", 3, client, {"leaf": leaf}, {10: int(leaf)})


if __name__ == "__main__":
    commands = {"register": register, "value": value, "leaf": leaf}
    if len(sys.argv) < 3 or sys.argv[2] not in commands:
        sys.exit(__doc__)
    commands[sys.argv[2]](sys.argv[1], *sys.argv[3:])
