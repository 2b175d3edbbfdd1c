# SPDX-License-Identifier: Apache-2.0
#
# Three Keyway members with authentication on one machine. It needs Docker Compose 2.23.1 or later, and the variables
# KEYWAY_ROOT_PASSWORD and KEYWAY_CLUSTER_TOKEN, which may be in a file .env beside this one.
# There is no TLS, so the client ports are published on 127.0.0.1 only.
name: keyway

x-settings: &settings |
  [node]
  data_dir = "/var/lib/keyway/data"

  [cluster]
  state = "auto"
  safe_stop_timeout = "1m"
  initial_root_password_file = "/run/secrets/root-password"

  [cluster.members]
  keyway-1 = "http://keyway-1:2380"
  keyway-2 = "http://keyway-2:2380"
  keyway-3 = "http://keyway-3:2380"

  [check]
  level = "cheap"

  [transport]
  listen_urls = ["http://0.0.0.0:2380"]

  [[api]]
  plugin = "api-etcd"
  listen = ["http://0.0.0.0:2379"]

  [[metrics]]
  plugin = "metrics-prometheus"

x-member: &member
  image: ${KEYWAY_IMAGE:-keyway:latest}
  # The default name is that of `docker load`. A public registry may have an unrelated image of this name.
  pull_policy: ${KEYWAY_PULL_POLICY:-never}
  command: [keywayd, --config, /etc/keyway/compose.toml]
  user: "65532:65532"
  cap_drop: [ALL]
  security_opt: [no-new-privileges:true]
  restart: unless-stopped
  # This exceeds safe_stop_timeout above.
  stop_grace_period: 90s
  configs:
    - {source: keyway, target: /etc/keyway/compose.toml}
  # Compose recreates a container when a label changes, but not when the content of a config changes.
  labels: {keyway.settings: *settings}
  secrets: [root-password]
  healthcheck:
    # This request needs a quorum, but no password.
    test: [CMD, keywayctl, auth, status]
    interval: 5s
    timeout: 10s
    start_period: 5m

x-environment: &environment
  KEYWAY_CLUSTER_TOKEN: ${KEYWAY_CLUSTER_TOKEN:?set it to a random secret, and keep it for later starts}

services:
  keyway-1:
    <<: *member
    environment: {<<: *environment, KEYWAY_NODE_NAME: keyway-1, KEYWAY_ADVERTISE_CLIENT_URLS: "http://keyway-1:2379"}
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["keyway-1:/var/lib/keyway"]
  keyway-2:
    <<: *member
    environment: {<<: *environment, KEYWAY_NODE_NAME: keyway-2, KEYWAY_ADVERTISE_CLIENT_URLS: "http://keyway-2:2379"}
    ports: ["127.0.0.1:22379:2379"]
    volumes: ["keyway-2:/var/lib/keyway"]
  keyway-3:
    <<: *member
    environment: {<<: *environment, KEYWAY_NODE_NAME: keyway-3, KEYWAY_ADVERTISE_CLIENT_URLS: "http://keyway-3:2379"}
    ports: ["127.0.0.1:32379:2379"]
    volumes: ["keyway-3:/var/lib/keyway"]

volumes:
  keyway-1:
  keyway-2:
  keyway-3:

# This makes Compose name the variable if it is missing.
x-check: ${KEYWAY_ROOT_PASSWORD:?set it to the first password of the user root}

secrets:
  root-password:
    environment: KEYWAY_ROOT_PASSWORD

configs:
  keyway:
    content: *settings
