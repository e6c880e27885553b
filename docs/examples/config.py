"""Prints the keys below a prefix, and again after each write: python3 config.py app/"""

import base64
import json
import sys
import time
from urllib.parse import urlencode

from konsul import FAILURES, Refused, next_node, request


def value_of(entry):
    return base64.b64decode(entry["value"]) if entry.get("encoding") == "base64" else entry["value"]


def context_of(response):
    """A watch can only continue a list from the same cluster, with the same permissions."""
    return response.headers["X-Konsul-Cluster"], response.headers["X-Konsul-Permissions"]


def load(prefix):
    """Returns the present keys, their index, and the context in which they were read."""
    config, query = {}, {"prefix": prefix, "values": "true"}
    while True:
        with request("GET", "/kv?" + urlencode(query)) as response:
            if "at" not in query:  # further pages show the same state
                query["at"] = response.headers["X-Konsul-Index"]
                context = context_of(response)
            page = json.load(response)
        config.update((entry["key"], value_of(entry)) for entry in page["entries"])
        if not page["next"]:
            return config, query["at"], context
        query["after"] = page["next"]


def watch(prefix, index, context):
    """Yields the fields of each server-sent event after the index, until the stream ends."""
    with request("GET", "/watch?" + urlencode({"prefix": prefix, "from": index})) as response:
        if context_of(response) != context:
            raise Refused(410, "the cluster or the permissions have changed")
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
                config, index, context = load(prefix)
                yield dict(config)
            draft = dict(config)  # may have half a transaction, until its last event
            for fields in watch(prefix, index, context):
                data = json.loads(fields.get("data", "{}"))
                match fields.get("event"):
                    case "put":
                        draft[data["key"]] = value_of(data)
                    case "delete":
                        draft.pop(data["key"], None)
                    case "permissions":
                        raise Refused(410, "the permissions have changed")
                    case "error":
                        gone = data["code"] in ("compacted", "reset")
                        raise Refused(410 if gone else 503, fields["data"])
                if data.get("last"):
                    config = dict(draft)
                    yield dict(config)
                index = fields.get("id", index)
            raise ConnectionError("the watch has ended")
        except FAILURES as error:
            if isinstance(error, Refused) and error.status in (400, 410):
                index = None  # the watch cannot resume: start from the present
            next_node(error)
            time.sleep(1)


if __name__ == "__main__":
    for config in follow(sys.argv[1]):
        print(json.dumps(config, separators=(",", ":"), default=repr), flush=True)
