# The configuration of konsul.service. As it is, the node is a cluster of one on 127.0.0.1:8500.
# To open the API to other machines, set http.host, and acl.enabled to true or false.
# DNS listens on 127.0.0.1:8600. Other machines reach it only if you set dns.addr.
# To form a cluster or to encrypt the data, change this file before the first start:
# https://github.com/neogan74/konsul/blob/main/docs/install.md#set-up-a-cluster
# /usr/share/konsul/konsul.sample.yaml has every option.
persistence:
  data_dir: /var/lib/konsul/data
  backup_dir: /var/lib/konsul/backups
