"""Requests to a Konsul cluster, for config.py, leader.py and service.py."""

import http.client
import json
import os
import sys
import urllib.error
import urllib.request

# FAILURES are the exceptions of a request. Call next_node after one.
FAILURES = (OSError, http.client.HTTPException, json.JSONDecodeError)

nodes = os.environ.get("KONSUL_HTTP_ADDR", "127.0.0.1:8500").split(",")


class Refused(OSError):
    """A response with an error status."""

    def __init__(self, status, text):
        super().__init__(f"{status} {text}")
        self.status = status


def request(method, path, body=None, timeout=5, headers=()):
    """Sends a request to the present node. timeout limits each silence, in seconds."""
    base = nodes[0] if "://" in nodes[0] else "http://" + nodes[0]
    token = os.environ.get("KONSUL_TOKEN")
    headers = dict(headers)
    if token:
        headers["Authorization"] = "Bearer " + token
    req = urllib.request.Request(base.rstrip("/") + path, body and body.encode(), headers, method=method)
    try:
        return urllib.request.urlopen(req, timeout=timeout)
    except urllib.error.HTTPError as error:
        raise Refused(error.code, error.read().decode(errors="replace").strip()) from None


def next_node(error):
    print(f"{nodes[0]}: {error}; trying the next node", file=sys.stderr)
    nodes.append(nodes.pop(0))
