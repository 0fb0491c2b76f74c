# shellcheck shell=bash
# TLS and SASL, set up in the ways of other Kafka images.
stores=$repo/security/tlsconfig/testdata
plain_module='org.apache.kafka.common.security.plain.PlainLoginModule required'

list_as() { # PROTOCOL [PROPERTY...]: lists the topics at localhost:9092
  printf '%s\n' "security.protocol=$1" ssl.truststore.type=PEM \
    "ssl.truststore.location=$stores/root.pem" "${@:2}" >client.properties
  timeout 60 "$tools/kafka-topics" --bootstrap-server localhost:9092 --list \
    --command-config client.properties
}

log_in() { # PROTOCOL MECHANISM USER PASSWORD
  local module=$plain_module
  [ "$2" = PLAIN ] || module=${module/plain.Plain/scram.Scram}
  list_as "$1" "sasl.mechanism=$2" "sasl.jaas.config=$module username='$3' password='$4';"
}

needs_certificate() {
  list_as SSL "ssl.keystore.location=$stores/openssl.p12" ssl.keystore.password=store-secret
  expect 1 '' list_as SSL
}

case_security_of_apache_and_confluent() {
  mkdir secrets
  install -m 644 "$stores"/{keytool,trust}.jks secrets
  echo store-secret >secrets/store
  echo key-secret >secrets/key
  echo "KafkaServer { $plain_module user_alice=\"a-secret\"; };" >secrets/jaas.conf
  local tls=(-v secrets:/etc/kafka/secrets -e KAFKA_SSL_KEY_CREDENTIALS=key
    -e KAFKA_SSL_KEYSTORE_FILENAME=keytool.jks -e KAFKA_SSL_KEYSTORE_CREDENTIALS=store
    -e KAFKA_SSL_TRUSTSTORE_FILENAME=trust.jks -e KAFKA_SSL_TRUSTSTORE_CREDENTIALS=store)
  up "${tls[@]}" -e KAFKA_ADVERTISED_LISTENERS=SSL://localhost:9092 \
    -e KAFKA_SSL_CLIENT_AUTH=required -e KAFKA_HTTP_LISTENER=
  healthy
  quiet
  needs_certificate
  stop
  up "${tls[@]}" -e KAFKA_ADVERTISED_LISTENERS=SASL_SSL://localhost:9092 \
    -e KAFKA_SASL_ENABLED_MECHANISMS=PLAIN \
    -e KAFKA_OPTS=-Djava.security.auth.login.config=/etc/kafka/secrets/jaas.conf \
    -e KAFKA_HTTP_LISTENER=:9644 -e KAFKA_HTTP_SECURITY_PROTOCOL=SASL_SSL
  healthy
  inside oncelog health https://127.0.0.1:9644
  log_in SASL_SSL PLAIN alice a-secret
  quiet
  stop
  expect 1 'not healthy' run "${tls[@]}" -e KAFKA_LISTENERS=SSL://:9092 health
  chmod 600 secrets/keytool.jks
  expect 1 'user 65532 may not read it' run "${tls[@]}" -e KAFKA_LISTENERS=SSL://:9092
}

case_security_of_bitnami() {
  mkdir jks pem
  install -m 644 "$stores/keytool.p12" jks/kafka.keystore.jks
  install -m 644 "$stores/trust.p12" jks/kafka.truststore.jks
  up -v jks:/opt/bitnami/kafka/config/certs -e KAFKA_CFG_LISTENERS=SSL://:9092 \
    -e KAFKA_CFG_ADVERTISED_LISTENERS=SSL://localhost:9092 \
    -e KAFKA_CERTIFICATE_PASSWORD=store-secret
  needs_certificate
  stop
  install -m 644 "$stores/ec.pem" pem/kafka.keystore.pem
  install -m 644 "$stores/ec.key" pem/kafka.keystore.key
  for _ in new used; do
    up -v data:/var/lib/oncelog -v pem:/bitnami/kafka/config/certs -e KAFKA_TLS_TYPE=PEM \
      -e KAFKA_CFG_ADVERTISED_LISTENERS=SASL_SSL://localhost:9092 \
      -e KAFKA_HTTP_SECURITY_PROTOCOL=SASL_SSL \
      -e KAFKA_CLIENT_USERS=alice,bob@shop -e 'KAFKA_CLIENT_PASSWORDS=a-secret,b"secret'
    healthy
    for mechanism in PLAIN SCRAM-SHA-{256,512}; do
      log_in SASL_SSL "$mechanism" bob@shop 'b"secret'
    done
    quiet
    expect 1 'Authentication failed' log_in SASL_SSL PLAIN user bitnami
    stop
  done
}

# The listeners keep their names, and a start script may add SCRAM users.
case_security_of_testcontainers() {
  local own=KAFKA_LISTENER_NAME_PLAINTEXT line="$plain_module \\"$'\n user_test="secret";'
  up -e KAFKA_LISTENERS=PLAINTEXT://0.0.0.0:9092,BROKER://0.0.0.0:9093 \
    -e KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:SASL_PLAINTEXT,BROKER:PLAINTEXT \
    -e KAFKA_INTER_BROKER_LISTENER_NAME=BROKER -e "KAFKA_SASL_JAAS_CONFIG=$line" \
    -e ${own}_SASL_ENABLED_MECHANISMS=PLAIN,SCRAM-SHA-512 -e "${own}_PLAIN_SASL_JAAS_CONFIG=$line" \
    sh -c 'kafka-storage format -t 4L6g3nShT-eMCtK--X86sw -c /etc/kafka/kafka.properties \
      --add-scram "SCRAM-SHA-512=[name=app,password=secret]" && exec /etc/confluent/docker/run'
  healthy
  grep -q 'http.listener.* needs no login' stderr.log
  expect 1 '' grep /ui/login/ stderr.log
  log_in SASL_PLAINTEXT PLAIN test secret
  log_in SASL_PLAINTEXT SCRAM-SHA-512 app secret
  expect 1 'Authentication failed' log_in SASL_PLAINTEXT PLAIN test guess
}

case_no_login_link_beside_a_login() {
  up -e KAFKA_LISTENERS=SASL_PLAINTEXT://:9092 -e KAFKA_HTTP_SECURITY_PROTOCOL=PLAINTEXT \
    -e KAFKA_CLIENT_USERS=alice -e KAFKA_CLIENT_PASSWORDS=a-secret
  expect 1 '' grep /ui/login/ stderr.log
}

case_security_in_one_command() {
  local admin=/var/lib/oncelog/secure/admin.properties
  expect 0 'localhost:9092.*Secured' run --read-only -v new:/var/lib/oncelog secure
  up --read-only -v new:/var/lib/oncelog
  healthy
  inside kafka-topics --command-config $admin --list
  stop
  quiet

  up -v used:/var/lib/kafka/data
  round_trip localhost:9092
  expect 0 '/var/lib/kafka/data.*STILL OPEN' inside broker secure
  healthy
  expect 0 'Secured and running' inside broker secure apply
  eventually $runtime healthy
  inside broker user add alice --out /tmp
  inside broker allow alice read records
  expect 0 hello inside kafka-console-consumer --command-config /tmp/alice.properties \
    --topic records --from-beginning --max-messages 1
  expect 1 PLAINTEXT inside kafka-broker-api-versions --bootstrap-server localhost:9092
}
