# shellcheck shell=bash
# The cases of tests/docker/run. The broker's container is named oncelog.

logged() { [[ $(docker logs oncelog 2>&1) =~ $1 ]]; }
count() { docker logs oncelog 2>&1 | grep -cE "$1" || true; }
await() { eventually $$ logged "$1"; }
up() { docker run -d --name oncelog "$@" >/dev/null; await 'Kafka Server started'; }
link() { docker logs oncelog 2>&1 | grep -o 'http://[^ ]*/ui/login/[^ ]*' | tail -1; }
quiet() { [ "$(count 'level=(WARN|ERROR)')" = 0 ] || fail 'the log has warnings or errors'; }

address() { # NETWORK [FIELD]
  docker inspect -f "{{(index .NetworkSettings.Networks \"$1\").${2:-IPAddress}}}" oncelog
}

# round_trip writes a record and reads it in a group, with the tools on the PATH of a command.
round_trip() { # ADDRESS COMMAND...
  local topic=t$RANDOM$RANDOM newline=$'\n' # docker mixes the two streams in any order
  expect 0 "(^|$newline)$topic($newline|\$)" "${@:2}" timeout 40 sh -c 't=$1; shift
    echo $t | kafka-console-producer --topic $t "$@" 2>/dev/null &&
    kafka-console-consumer --topic $t --group $t --from-beginning --max-messages 1 "$@"' \
    - "$topic" --bootstrap-server "$1" ${login:+--command-config "$login"}
}
from_host() { round_trip "$1" env PATH="$tools:$PATH"; }
from_inside() { round_trip "$1" docker exec oncelog; }
from_network() { round_trip "$2" docker run --rm --network "$1" "${@:3}" oncelog; }

run_readme() {
  local command
  command=$(grep '^docker run ' "$repo/README.md")
  bash -c "$command" &>/dev/null &
  await 'Kafka Server started'
}

case_readme_serves_all_clients_at_once() {
  run_readme
  local job jobs=()
  from_host localhost:9092 & jobs+=($!)
  from_inside localhost:9092 & jobs+=($!)
  from_inside "$(address bridge):9092" & jobs+=($!)
  from_network bridge "$(address bridge):9092" & jobs+=($!)
  for job in "${jobs[@]}"; do wait "$job"; done
  echo hello | kcat -b localhost:9092 -P -t greetings
  expect 0 hello kcat -b localhost:9092 -C -t greetings -e
  # doctor also judges the machine, whose disk may be full.
  expect '[01]' "advertises $(address bridge):9092, and" \
    docker run --rm oncelog oncelog doctor --bootstrap-server "$(address bridge):9092" --json
  expect '[01]' 'advertises localhost:9092, and' \
    "$tools/oncelog" doctor --bootstrap-server localhost:9092 --json
  quiet
}

case_readme_opens_the_console() {
  run_readme
  await /ui/login/
  local link browser=(curl -sSfL -H 'Accept: text/html' -b cookies -c cookies)
  link=$(link)
  expect 22 403 "${browser[@]}" http://localhost:9644/ui/
  expect 0 'Open the console' "${browser[@]}" "$link"
  expect 22 403 docker run --rm oncelog curl -f -X POST "${link/localhost/$(address bridge)}"
  expect 0 '>Topics<' "${browser[@]}" -d '' "$link"
  rm cookies
  expect 22 403 "${browser[@]}" -d '' "$link"
  expect 0 'in the log' "${browser[@]}" -d '' http://localhost:9644/ui/login/
  eventually $$ logged '/ui/login/.*/ui/login/'
  expect 0 '>Topics<' "${browser[@]}" -d '' "$(link)"
}

case_compose_network() {
  cat >compose.yaml <<'END'
name: app
services:
  kafka: {image: oncelog, container_name: oncelog, ports: ["9092:9092"]}
END
  docker-compose up -d --wait
  from_network app_default kafka:9092
  from_host localhost:9092
  from_host "$(address app_default Gateway):9092" # through iptables, not the userland proxy

  local before
  before=$(address app_default)
  docker stop oncelog
  docker run -d --network app_default oncelog sleep 300 # takes the address
  docker-compose up -d --wait
  [ "$(address app_default)" != "$before" ] || fail 'the address has not changed'
  from_network app_default kafka:9092

  docker network create second
  docker network connect second oncelog
  from_network second oncelog:9092
  from_host localhost:9092
  quiet
}

case_ipv6() {
  docker network create --ipv6 --subnet fd00:9092::/64 six
  up --network six -p 9092:9092 oncelog
  local ip
  ip=$(address six GlobalIPv6Address)
  expect 0 "$ip" docker run --rm --network six oncelog \
    kafka-broker-api-versions --bootstrap-server "[$ip]:9092"
  from_network six "[$ip]:9092"
  expect 0 'at localhost:9092' kcat -b "[$ip]:9092" -L
  from_host '[::1]:9092'
}

case_advertised_listeners_win() {
  up -e KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092 oncelog
  expect 1 'advertises localhost:9092, which leads' docker run --rm oncelog \
    oncelog doctor --bootstrap-server "$(address bridge):9092" --json
}

case_other_port() {
  up -p 19092:9092 oncelog
  for _ in {1..12}; do
    kcat -b 127.0.0.1:19092 -L >/dev/null
    kcat -b 127.0.0.1:19092 -L -t probed >/dev/null
    sleep 1
  done
  quiet
  echo lost | timeout 25 kcat -b 127.0.0.1:19092 -P -t lost 2>/dev/null || true
  [ "$(count 'level=WARN.*bootstrapped')" = 1 ] || fail 'want one warning'
  expect '[01]' 'has bootstrapped' docker exec oncelog oncelog doctor --json

  local advice
  advice=$(docker logs oncelog 2>&1 | grep -oE -- '-e KAFKA_[^ "]+')
  docker rm -f oncelog
  # shellcheck disable=SC2086
  up -p 19092:9092 $advice oncelog
  from_host localhost:19092
  from_network bridge "$(address bridge):9092"
}

case_secured() {
  up -p 9092:9092 -p 9644:9644 oncelog
  await /ui/login/
  curl -fsS -c cookies -d '' "$(link)"
  docker exec oncelog broker secure
  docker exec oncelog broker secure apply
  expect 22 401 curl -fsSk -b cookies https://localhost:9644/ui/
  [ "$(count /ui/login/)" = 1 ] || fail 'a secured broker logs a link'
  login=/var/lib/oncelog/secure/admin.properties \
    from_network bridge "$(address bridge):9092" --volumes-from oncelog
}

case_compose_file() {
  sed 's/build: \./image: oncelog/' "$repo/compose.yaml" >compose.yaml
  export COMPOSE_PROJECT_NAME=cluster
  docker-compose up -d --wait
  docker-compose exec -T oncelog-1 oncelog cluster
  from_host localhost:9192
  from_network cluster_default oncelog-2:9092
  docker-compose stop oncelog-1
  from_host localhost:9292
  docker-compose down -v
}

case_testcontainers() {
  docker tag oncelog oncelog:8.0.0
  expect 0 'read hello' env TESTCONTAINERS_RYUK_DISABLED=true "$testcontainers" oncelog:8.0.0
}
