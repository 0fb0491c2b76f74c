# Three nodes on one machine, for development and tests. They have no TLS and no logins.
#
#   docker compose up -d --wait
#   docker compose exec oncelog-1 oncelog cluster
#
# Clients on the host:        localhost:9192,localhost:9292,localhost:9392
# Clients in this network:    oncelog-1:9092,oncelog-2:9092,oncelog-3:9092
# Metrics on the host:        localhost:9144, localhost:9244, localhost:9344

# A node is healthy only once the cluster has formed, so no node may depend on another's health.
# Other services can: depends_on: {oncelog-1: {condition: service_healthy}}.
x-node: &node
  build: .
  restart: unless-stopped
  stop_grace_period: 40s # a stopping node hands its partitions over and syncs its logs

x-settings: &settings
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@oncelog-1:9093,2@oncelog-2:9093,3@oncelog-3:9093
  KAFKA_LISTENERS: INTERNAL://0.0.0.0:9092,CONTROLLER://0.0.0.0:9093,HOST://0.0.0.0:9094
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT,HOST:PLAINTEXT
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
  KAFKA_DEFAULT_REPLICATION_FACTOR: "3"
  KAFKA_MIN_INSYNC_REPLICAS: "2"

services:
  oncelog-1:
    <<: *node
    environment:
      <<: *settings
      KAFKA_NODE_ID: "1"
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://oncelog-1:9092,HOST://localhost:9192
    ports: ["127.0.0.1:9192:9094", "127.0.0.1:9144:9644"]
    volumes: ["data-1:/var/lib/oncelog"]

  oncelog-2:
    <<: *node
    environment:
      <<: *settings
      KAFKA_NODE_ID: "2"
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://oncelog-2:9092,HOST://localhost:9292
    ports: ["127.0.0.1:9292:9094", "127.0.0.1:9244:9644"]
    volumes: ["data-2:/var/lib/oncelog"]

  oncelog-3:
    <<: *node
    environment:
      <<: *settings
      KAFKA_NODE_ID: "3"
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://oncelog-3:9092,HOST://localhost:9392
    ports: ["127.0.0.1:9392:9094", "127.0.0.1:9344:9644"]
    volumes: ["data-3:/var/lib/oncelog"]

volumes:
  data-1:
  data-2:
  data-3:
