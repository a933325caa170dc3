# A cluster of three nodes: run `docker compose up --build`, then use http://127.0.0.1:7101, :7102 or :7103.
#
# The nodes can start in any order. As soon as two of them run without data, they found the cluster. A node
# that has lost its volume waits for the others. The first start creates the cluster secret, which protects
# the links between the nodes.
#
# KV_PLAIN_HTTP_FROM lets in the other containers and the published ports, without a token. So these ports are
# published only on 127.0.0.1.
#
# Other containers reach a node by the name of its service, or by that of its container, such as kv-a-1.
#
# `docker compose --profile proxy up --build` also starts a proxy in front of the nodes, at
# http://127.0.0.1:8080. With `--profile page`, the page is at http://127.0.0.1:7700.

x-node: &node
  build: .
  image: kv
  restart: unless-stopped
  # Before a node stops, it syncs its data, which can take a moment.
  stop_grace_period: 30s
  depends_on:
    secret:
      condition: service_completed_successfully

services:
  secret:
    build: .
    image: kv
    command: ["secret", "/secret/cluster"]
    volumes: ["secret:/secret"]
  a:
    <<: *node
    command: ["--name", "a", "--listen", "0.0.0.0:7101", "--advertise", "a:7101", "--cluster", "a@a:7101,b@b:7101,c@c:7101", "--secret-file", "/secret/cluster"]
    environment: { KV_PLAIN_HTTP_FROM: private, KV_ALLOW_HOST: "${COMPOSE_PROJECT_NAME}-a-1" }
    ports: ["127.0.0.1:7101:7101"]
    volumes: ["a-data:/data", "secret:/secret:ro"]
  b:
    <<: *node
    command: ["--name", "b", "--listen", "0.0.0.0:7101", "--advertise", "b:7101", "--cluster", "a@a:7101,b@b:7101,c@c:7101", "--secret-file", "/secret/cluster"]
    environment: { KV_PLAIN_HTTP_FROM: private, KV_ALLOW_HOST: "${COMPOSE_PROJECT_NAME}-b-1" }
    ports: ["127.0.0.1:7102:7101"]
    volumes: ["b-data:/data", "secret:/secret:ro"]
  c:
    <<: *node
    command: ["--name", "c", "--listen", "0.0.0.0:7101", "--advertise", "c:7101", "--cluster", "a@a:7101,b@b:7101,c@c:7101", "--secret-file", "/secret/cluster"]
    environment: { KV_PLAIN_HTTP_FROM: private, KV_ALLOW_HOST: "${COMPOSE_PROJECT_NAME}-c-1" }
    ports: ["127.0.0.1:7103:7101"]
    volumes: ["c-data:/data", "secret:/secret:ro"]
  proxy:
    build: .
    image: kv
    profiles: ["proxy"]
    restart: unless-stopped
    command: ["proxy", "--listen", "0.0.0.0:8080", "--allow-host", "proxy,${COMPOSE_PROJECT_NAME}-proxy-1", "http://a:7101", "http://b:7101", "http://c:7101"]
    environment: { KV_PLAIN_HTTP_FROM: private }
    ports: ["127.0.0.1:8080:8080"]
    healthcheck:
      # The check of the image is for nodes.
      disable: true
  page:
    build: .
    image: kv
    profiles: ["page"]
    command: ["play"]
    environment: { KV_PLAIN_HTTP_FROM: private }
    ports: ["127.0.0.1:7700-7701:7700-7701"]

volumes:
  secret:
  a-data:
  b-data:
  c-data:
