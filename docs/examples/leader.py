"""Works only while it is the leader among all that use the key: python3 leader.py jobs/leader"""

import json
import socket
import sys
import threading
import time
from urllib.parse import quote

from konsul import FAILURES, Refused, next_node, request

TTL = 10  # seconds
MARGIN = 2  # seconds; longer than one step of the work


def call(method, path, body=None):
    with request(method, path, body, timeout=TTL / 5) as response:
        return json.load(response)


class Election:
    def __init__(self, key):
        self._lease = (None, 0)  # the fencing token, and the time at which the work must stop
        threading.Thread(target=self._campaign, args=(key,), daemon=True).start()

    def token(self):
        """Returns the fencing token if this process leads for MARGIN more seconds, or None."""
        token, deadline = self._lease
        return token if time.monotonic() < deadline else None

    def _campaign(self, key):
        session = None
        while True:
            sent = time.monotonic()  # the session's TTL starts later than this
            try:
                if session:
                    call("PUT", f"/sessions/{session}/renew")
                else:
                    spec = {"ttl": f"{TTL}s", "lock_delay": f"{TTL}s"}
                    session = call("POST", "/sessions", json.dumps(spec))["id"]
                # The holder may repeat this request, and keeps its token.
                lock = call("PUT", f"/kv/{quote(key)}?acquire={session}", socket.gethostname())
                self._lease = (lock["lock_index"], sent + TTL - MARGIN)
            except FAILURES as error:
                status = error.status if isinstance(error, Refused) else None
                if status == 404:  # the session has ended
                    self._lease, session = (None, 0), None
                elif status == 409:  # the key is held, or in its lock delay
                    self._lease = (None, 0)
                else:  # the lease runs out unless another node responds
                    next_node(error)
            time.sleep(max(sent + TTL / 10 - time.monotonic(), 0))


def guarded_put(lock, token, key, value):
    """Writes a key only while the lock is held with this token, and returns whether it did."""
    guard = {"key": lock, "target": "lock_index", "op": "=", "value": token}
    txn = {"compare": [guard], "then": [{"op": "set", "key": key, "value": value}]}
    return call("POST", "/txn", json.dumps(txn))["succeeded"]


if __name__ == "__main__":
    lock = sys.argv[1]
    election = Election(lock)
    while True:
        if token := election.token():  # ask before every step
            step = f"{time.time():.3f} working with token {token}"
            try:
                if guarded_put(lock, token, lock + "/step", step):
                    print(step, flush=True)
            except FAILURES as error:  # the election moves to the next node
                print(f"the step may not be written: {error}", file=sys.stderr)
        time.sleep(0.5)
