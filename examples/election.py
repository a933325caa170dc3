"""Two workers elect a leader in `strong`. The first one stalls, and fencing keeps its late write out.

    python3 examples/election.py 127.0.0.1:7101 127.0.0.1:7102 127.0.0.1:7103
"""

import itertools
import json
import time
import uuid

from client import call, nodes_from_arguments

NODES = itertools.cycle(nodes_from_arguments(__doc__))

# The tag in braces puts both keys into one shard, so that one transaction can use them.
TAG = "{" + str(uuid.uuid4()) + "}"
LEADER, REPORT = f"{TAG}leader", f"{TAG}report"


def post(path, body=None, headers=None):
    """Sends a request to one node after the other, until one knows its outcome."""
    for _ in range(100):
        data = None if body is None else json.dumps(body).encode()
        status, _, answer = call(next(NODES), "POST", f"/v1/strong/{path}", data, headers)
        if 200 <= status < 300:
            return json.loads(answer)
        if 400 <= status < 500:
            raise RuntimeError(answer.decode())
        time.sleep(0.2)
    raise RuntimeError("the cluster is not available")


class Worker:
    def __init__(self, name):
        self.name, self.session, self.numbers = name, post("sessions")["session"], itertools.count(1)
        self.fencing_token = None

    def transact(self, transaction):
        """With a session and a number, it takes effect at most once, however often it is sent."""
        return post("transaction", transaction, {"KV-Session": self.session, "KV-Seq": str(next(self.numbers))})

    def campaign(self):
        """Waits until this worker leads. A real one would then renew its lease for as long as it works."""
        while True:
            lease = post("leases", {"ttl_ms": 3_000, "key": LEADER})["id"]
            claim = {"put": {"key": LEADER, "value": self.name, "lease": lease}}
            answer = self.transact({"if": [{"key": LEADER, "version": 0}], "then": [claim]})
            if answer["succeeded"]:
                # Each leader creates the key at a higher revision than the one before.
                self.fencing_token = answer["revision"]
                return print(f"{self.name} leads")
            time.sleep(0.5)

    def write(self):
        """No clock can tell a worker that it still leads. So the write itself checks that."""
        still_leads = {"key": LEADER, "created": self.fencing_token}
        answer = self.transact({"if": [still_leads], "then": [{"put": {"key": REPORT, "value": self.name}}]})
        print(f"{self.name}'s write is {'accepted' if answer['succeeded'] else 'refused'}")


first, second = Worker("a"), Worker("b")
first.campaign()
first.write()
# The first worker stalls here, so its lease ends.
second.campaign()
second.write()
first.write()
