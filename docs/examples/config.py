"""Prints the keys below a prefix, and again after each write: python3 config.py app/"""

import base64
import json
import sys
import time
from urllib.parse import urlencode

from konsul import FAILURES, Refused, next_node, request


def load(prefix, at=None):
    """Returns the keys at one index, by default the newest, and that index."""
    config, query = {}, {"prefix": prefix, "values": "true"}
    while True:
        with request("GET", "/kv?" + urlencode(query | ({"at": at} if at else {}))) as response:
            at = at or int(response.headers["X-Konsul-Index"])  # further pages show the same state
            page = json.load(response)
        for entry in page["entries"]:
            value = entry["value"]
            if entry.get("encoding") == "base64":
                value = base64.b64decode(value)
            config[entry["key"]] = value
        if not page["next"]:
            return config, at
        query["after"] = page["next"]


def watch(prefix, index):
    """Yields the fields of each server-sent event after the index, until the stream ends."""
    with request("GET", "/watch?" + urlencode({"prefix": prefix, "from": index})) as response:
        fields = {}
        for line in response:
            if line == b"\n":
                yield fields
                fields = {}
            else:
                name, _, value = line.decode(errors="replace").partition(":")
                fields[name] = value.strip()


def follow(prefix):
    """Yields the keys below the prefix as a dict: first the present ones, then after each write."""
    index = None  # every write up to this index was yielded
    while True:
        try:
            if index is None:
                config, index = load(prefix)
                yield config
            for fields in watch(prefix, index):
                if fields.get("event") == "error":
                    gone = json.loads(fields["data"])["code"] in ("compacted", "reset")
                    raise Refused(410 if gone else 503, fields["data"])
                if int(fields.get("id", 0)) > index:
                    if "event" in fields:  # one write may have many events: read its result
                        yield load(prefix, int(fields["id"]))[0]
                    index = int(fields["id"])
            raise ConnectionError("the watch has ended")
        except FAILURES as error:
            if isinstance(error, Refused) and error.status in (400, 410):
                index = None  # the history does not have the index: start from the present
            next_node(error)
            time.sleep(1)


if __name__ == "__main__":
    for config in follow(sys.argv[1]):
        print(json.dumps(config, separators=(",", ":"), default=repr), flush=True)
