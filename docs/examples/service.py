"""Keeps an instance of a service registered while it runs: python3 service.py web 8080"""

import json
import signal
import socket
import sys
import time
from contextlib import suppress
from urllib.parse import quote

from konsul import FAILURES, Refused, next_node, request

TTL = 15  # seconds without a heartbeat after which the instance expires


def register(path, instance):
    """Returns the cluster and the index of the registration."""
    with request("PUT", path, json.dumps(instance), timeout=TTL / 5) as response:
        return response.headers["X-Konsul-Cluster"], json.load(response)["modify_index"]


def heartbeat(path, instance, cluster, index):
    """Renews the instance, and returns False if it must be registered again."""
    try:
        with request("PUT", f"{path}/heartbeat?id={quote(instance['id'])}", timeout=TTL / 5) as response:
            # After a restore or in a new cluster, the instance may have an old address.
            restored = json.load(response).get("restore_index", 0) > index
            return not restored and response.headers["X-Konsul-Cluster"] == cluster
    except Refused as error:
        if error.status in (404, 410):  # the instance was removed, or has expired
            return False
        raise


def keep_registered(path, instance):
    registration = None
    while True:
        try:
            if not registration or not heartbeat(path, instance, *registration):
                registration = register(path, instance)
                print("registered", instance["id"], flush=True)
        except FAILURES as error:
            next_node(error)
        time.sleep(TTL / 10)


if __name__ == "__main__":
    path, port, host = "/services/" + quote(sys.argv[1]), int(sys.argv[2]), socket.gethostname()
    instance = {"id": f"{host}-{port}", "address": host, "port": port, "ttl": f"{TTL}s"}
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    try:
        keep_registered(path, instance)
    finally:
        with suppress(*FAILURES):  # the instance then expires
            request("DELETE", f"{path}?id={quote(instance['id'])}").close()
