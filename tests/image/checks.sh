# shellcheck shell=bash
# Commands that health checks and init containers run.

# Each of these succeeds with a broker and fails without one.
health_checks=(
  'kafka-topics --bootstrap-server localhost:9092 --list >/dev/null'
  './opt/kafka/bin/kafka-broker-api-versions.sh --bootstrap-server localhost:9092 | grep "id: 1"'
  '$KAFKA_HOME/bin/kafka-cluster.sh cluster-id --bootstrap-server kafka:9092 | grep "^Cluster ID: "'
  'kafka-metadata-quorum --bootstrap-server localhost:9092 describe --status | grep LeaderId'
  '/opt/bitnami/kafka/bin/kafka-consumer-groups.sh --bootstrap-server localhost:9092 --list'
  'cub kafka-ready -b localhost:9092 1 3'
  'ub kafka-ready 1 3 -b localhost:9092'
  'nc -z localhost 9092'
  'nc localhost 9091-9092 -zv 2>&1 | grep "9092 .*succeeded"'
  'printf "GET /readyz HTTP/1.0\r\n\r\n" | nc localhost 9644 | grep "200 OK"'
  'nc -vz -w 1 $(hostname -i) 9092'
  'timeout 5 bash -c "</dev/tcp/localhost/9092"'
  'cat /proc/net/tcp* | awk "{print \$2}" | grep -i :2384'
  'netstat -plnt | fgrep :9092'
  'ss -ltn | awk "\$1 == \"LISTEN\" {print \$4}" | grep :9092$'
  'ss -tulpn | grep "^tcp.*:9092"'
  'ss -Hltn "sport = :9092" | grep .'
  'curl -f http://localhost:9644/v1/status/ready'
  'wget -q --spider http://localhost:9644/readyz'
  '/broker health'
  "$(instruction HEALTHCHECK)"
)

case_health_checks_pass() {
  up
  for check in "${health_checks[@]}"; do expect 0 '' inside sh -c "$check"; done
  expect 0 '^$' inside ss -Hltn sport = :909
}

case_health_checks_fail() {
  local checks=() code
  detach sleep 300
  for check in "${health_checks[@]}"; do
    [[ $check == curl* ]] && code=7 || code=1
    expect $code '' inside sh -c "$check" &
    checks+=($!)
  done
  for check in "${checks[@]}"; do wait "$check"; done
}

case_curl() {
  up
  expect 0 go_goroutines inside curl -fsSL --max-time 20 localhost:9644/metrics
  expect 0 '^200$' inside curl -s -o /dev/null -w '%{http_code}\n' http://kafka:9644/readyz
  expect 0 '^HTTP/1.. 404' inside curl -I http://localhost:9644/missing
  expect 22 'error: 404$' inside curl http://localhost:9644/missing --fail
  expect 7 '^000$' inside curl -s -w '%{http_code}' http://localhost:1/
  expect 1 'only http' inside curl https://localhost:9644/
  expect 2 usage inside curl --compressed http://localhost:9644/
  nc.openbsd -dkl 127.0.0.1 8083 >request &
  eventually $! nc.openbsd -z 127.0.0.1 8083
  expect 28 'timed out' inside curl -m 1 -H 'Content-Type: text/x' -d 'ü %s' localhost:8083/a
  expect 0 '^POST /a .*text/x.*Content-Length: 5....ü %s$' cat request
}

case_tool_paths() {
  up
  for tool in {,/usr/bin/,/bin/,/opt/kafka/bin/,/opt/bitnami/kafka/bin/}kafka-topics{,.sh}; do
    inside "$tool" --bootstrap-server localhost:9092 --list
  done
  expect 0 '^$' inside find -L /usr /opt /etc /work /kafka -type l
}

case_init_container() {
  up
  expect 0 'Created topic t.*PartitionCount: 2.*Completed updating config.*seed' run /bin/sh -ec '
    at="--bootstrap-server kafka:9092"
    cub kafka-ready -b kafka:9092 1 30
    kafka-topics $at --create --if-not-exists --topic t --partitions 2 --replication-factor 1
    kafka-topics $at --describe --topic t
    kafka-configs $at --entity-type topics --entity-name t --alter --add-config retention.ms=-1
    echo seed >/tmp/records
    kafka-console-producer $at --topic t </tmp/records
    kafka-console-consumer $at --topic t --from-beginning --max-messages 1 --timeout-ms 30000'
}

case_daemon() {
  detach sleep 300
  inside kafka-server-start.sh -daemon /opt/kafka/config/server.properties
  eventually $runtime healthy
  inside kafka-server-stop.sh
  eventually $runtime inside sh -c '! nc -z localhost 9092'
}

case_zookeeper_port() {
  detach sleep 300
  inside zookeeper-server-start /dev/null
  eventually $runtime inside nc -z 127.0.0.1 2181
  inside nc -z ::1 2181
  exec 3<>/dev/tcp/127.0.0.1/2181 # a client that stays connected
  inside sh -c 'echo ruok | timeout 20 nc 127.0.0.1 2181'
}

case_server_stop() {
  up kafka-server-start /etc/kafka/server.properties --override node.id=3
  advertises 9092 'localhost:9092 .id: 3 '
  inside kafka-server-stop || [ $? = 137 ] # the container may end first
  wait $runtime
}
