"""Whenever the key "question" changes, registers itself as a passing service, and writes the question and
the ports of the service "web" to "answer/python"."""
import time
import traceback

import consul

client = consul.Consul()  # reads CONSUL_HTTP_ADDR
index = None
while True:
    try:
        newest, question = client.kv.get("question", index=index)
        if question:
            client.agent.service.register("python", check=consul.Check.ttl("60s"))
            client.agent.check.ttl_pass("service:python")
            assert client.health.service("python", passing=True)[1]
            _, instances = client.health.service("web", passing=True)
            ports = [str(i["Service"]["Port"]) for i in instances]
            client.kv.put("answer/python", " ".join([question["Value"].decode()] + ports))
        index = newest
    except Exception:
        traceback.print_exc(limit=0)
        time.sleep(0.2)
