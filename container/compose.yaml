# Three members on one host, with TLS. Clients and peers have separate authorities, so that no client can use the peer port. First
# make the certificates, and give them to the image's user:
#   etcdutl cert ca --dir=container/certificates
#   for member in etcd-1 etcd-2 etcd-3; do
#     etcdutl cert member $member --dir=container/certificates
#     etcdutl cert client client --dir=container/certificates --out=container/certificates/$member
#   done
#   sudo chown -R 65532:65532 container/certificates/etcd-?
# If etcdutl is not installed, first define it as the image's:
#   etcdutl() { docker run --rm --user "$(id -u):$(id -g)" -v "$PWD:/work" -w /work localhost/swift-etcd:3.7.1 etcdutl "$@"; }
# The certificates last a year. To renew them, run the loop again as root, with --overwrite after both commands.
# Start the members, and check their health:
#   docker compose -f container/compose.yaml up -d --wait
#   docker compose -f container/compose.yaml exec etcd-1 etcdctl --endpoints=https://etcd-1:2379 \
#     --cacert=/etc/etcd/ca.crt --cert=/etc/etcd/client.crt --key=/etc/etcd/client.key endpoint health --cluster
# This removes the containers, and keeps the volumes with the data:
#   docker compose -f container/compose.yaml down
name: etcd

x-member: &member
  image: ${ETCD_IMAGE:-localhost/swift-etcd:3.7.1}
  restart: unless-stopped
  user: "65532:65532"
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  stop_grace_period: 90s
  networks: [etcd]
  healthcheck:
    test:
      - CMD
      - /usr/local/bin/etcdctl
      - --endpoints=https://127.0.0.1:2379
      - --cacert=/etc/etcd/ca.crt
      - --cert=/etc/etcd/client.crt
      - --key=/etc/etcd/client.key
      - endpoint
      - health
    interval: 10s
    timeout: 10s
    retries: 3
    start_period: 30s

x-settings: &settings
  ETCD_DATA_DIR: /var/lib/etcd
  ETCD_LISTEN_CLIENT_URLS: https://0.0.0.0:2379
  ETCD_LISTEN_PEER_URLS: https://0.0.0.0:2380
  ETCD_INITIAL_CLUSTER: etcd-1=https://etcd-1:2380,etcd-2=https://etcd-2:2380,etcd-3=https://etcd-3:2380
  ETCD_INITIAL_CLUSTER_TOKEN: compose
  ETCD_CERT_FILE: /etc/etcd/server.crt
  ETCD_KEY_FILE: /etc/etcd/server.key
  ETCD_TRUSTED_CA_FILE: /etc/etcd/ca.crt
  ETCD_CLIENT_CERT_AUTH: "true"
  ETCD_PEER_CERT_FILE: /etc/etcd/peer.crt
  ETCD_PEER_KEY_FILE: /etc/etcd/peer.key
  ETCD_PEER_TRUSTED_CA_FILE: /etc/etcd/peer-ca.crt
  ETCD_PEER_CLIENT_CERT_AUTH: "true"

services:
  etcd-1:
    <<: *member
    ports: ["127.0.0.1:2379:2379"]
    environment:
      <<: *settings
      ETCD_NAME: etcd-1
      ETCD_ADVERTISE_CLIENT_URLS: https://etcd-1:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: https://etcd-1:2380
    volumes:
      - data-1:/var/lib/etcd
      - ./certificates/etcd-1:/etc/etcd:ro
  etcd-2:
    <<: *member
    ports: ["127.0.0.1:22379:2379"]
    environment:
      <<: *settings
      ETCD_NAME: etcd-2
      ETCD_ADVERTISE_CLIENT_URLS: https://etcd-2:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: https://etcd-2:2380
    volumes:
      - data-2:/var/lib/etcd
      - ./certificates/etcd-2:/etc/etcd:ro
  etcd-3:
    <<: *member
    ports: ["127.0.0.1:32379:2379"]
    environment:
      <<: *settings
      ETCD_NAME: etcd-3
      ETCD_ADVERTISE_CLIENT_URLS: https://etcd-3:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: https://etcd-3:2380
    volumes:
      - data-3:/var/lib/etcd
      - ./certificates/etcd-3:/etc/etcd:ro

networks:
  etcd:

volumes:
  data-1:
  data-2:
  data-3:
