"""Prints the keys below a prefix, and again after each write: python3 config.py app/"""

import base64
import json
import sys
import time
from urllib.parse import quote

from konsul import FAILURES, next_node, request


def events(prefix, last_id):
    """Yields the fields of each server-sent event of one connection."""
    with request("GET", "/watch?state=true&prefix=" + quote(prefix), headers={"Last-Event-ID": last_id}) as stream:
        fields = {}
        for line in stream:
            name, _, value = line.decode(errors="replace").partition(":")
            fields[name] = value.strip()
            if line == b"\n":
                yield fields
                fields = {}


def follow(prefix):
    """Yields the keys below the prefix as a dict: first the present ones, then after each write."""
    keys, last_id = {}, ""
    while True:
        try:
            for fields in events(prefix, last_id):
                data = json.loads(fields.get("data", "{}"))
                match fields.get("event"):
                    case "reset":
                        keys = {}
                    case "put":
                        binary = data.get("encoding") == "base64"
                        keys[data["key"]] = base64.b64decode(data["value"]) if binary else data["value"]
                    case "delete":
                        keys.pop(data["key"], None)
                last_id = fields.get("id", last_id)
                if data.get("last"):  # before this event, keys may have half a transaction
                    yield dict(keys)
            raise ConnectionError("the watch has ended")
        except FAILURES as error:
            next_node(error)
            time.sleep(1)


if __name__ == "__main__":
    for config in follow(sys.argv[1]):
        print(json.dumps(config, separators=(",", ":"), default=repr), flush=True)
