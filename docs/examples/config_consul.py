"""Prints the keys below app/ with a library for Consul, and again after they change."""

import consul

client = consul.Consul()  # reads CONSUL_HTTP_ADDR and CONSUL_HTTP_TOKEN
index = None
while True:
    index, entries = client.kv.get("app/", recurse=True, index=index, wait="30s")
    print({entry["Key"]: entry["Value"] for entry in entries or []}, flush=True)
