# Writes the key "question" and the ports that DNS has for the service "web" to "answer/shell", twice a second.
kv=http://$CONSUL_HTTP_ADDR/v1/kv
while sleep 0.5; do
  question=$(curl -fsS "$kv/question?raw") &&
    ports=$(dig "@${DNS%:*}" -p "${DNS#*:}" +short +time=1 web.service.consul SRV | cut -d ' ' -f 3) &&
    curl -fsS -o /dev/null -X PUT -d "$question $ports" "$kv/answer/shell"
done
