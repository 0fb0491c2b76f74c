# librdkafka's own tests of TLS, SASL and ACLs. Those of denied access (0109, 0115, 0119) refuse
# to log in, so the suite librdkafka runs them.
. "$SUITES/librdkafka/build.sh"

rd() { # NUMBER SUBTEST ADDRESS SETTING...
  local conf=$OUT/rd-$BASHPID.conf
  printf '%s\n' "bootstrap.servers=$3" test.timeout.multiplier=2 "ssl.ca.location=$OUT/ca.crt" \
    "${@:4}" >"$conf"
  cd "$TESTS"
  out=$(env "LD_LIBRARY_PATH=${libs:-../src:../src-cpp}" "RDKAFKA_TEST_CONF=$conf" "BROKERS=$3" \
    "TESTS=$1" ${2:+"SUBTESTS=$2"} TEST_KAFKA_VERSION=4.2.0 \
    timeout -k 5 240 ./test-runner -p1 -L -E 2>&1) && rc=0 || rc=$?
  echo "$out"; ok; has " $1_.* PASSED"
  [ -z "$2" ] || has "$2.*: PASS"
}
ssl_verify() {
  export SSL_password=secret SSL_pkcs=$OUT/admin.p12 SSL_pub_pem=$OUT/admin.crt \
    SSL_priv_pem=$OUT/admin.key SSL_pub_der=$OUT/admin.der SSL_ca_der=$OUT/ca.der \
    SSL_all_cas_pem=$OUT/cas.pem
  cat issuer.crt ca.crt >cas.pem
  openssl pkcs12 -export -in admin.pem -certfile ca.crt -passout pass:secret -out admin.p12
  for name in admin ca; do openssl x509 -in $name.crt -outform der -out $name.der; done
  rd 0097 "" "$MTLS" security.protocol=ssl "ssl.key.location=$SSL_priv_pem" \
    ssl.key.password=secret "ssl.certificate.location=$SSL_pub_pem"
}

# OIDC needs curl, which the Node client's build of the same librdkafka has.
library node-confluent
issuer=$(free_port)
jwt admin issuer.key -3600 >expired.jwt
jwt admin admin.key 3600 >forged.jwt
spawn issuer.log python3 "$DIR/issuer.py" "$issuer"
oidc() { # SUBTEST
  local libs=$BUILD/node_modules/@confluentinc/kafka-javascript/build/deps
  local url=http://127.0.0.1:$issuer
  export VALID_OIDC_URL=$url/admin EXPIRED_TOKEN_OIDC_URL=$url/expired INVALID_OIDC_URL=$url/forged
  rd 0126 "$1" "$SASL" security.protocol=sasl_ssl sasl.mechanism=OAUTHBEARER \
    sasl.oauthbearer.{method=oidc,client.id=admin,client.secret=s,"token.endpoint.url=$url/admin"}
}

admin=(security.protocol=sasl_ssl sasl.{mechanism=SCRAM-SHA-256,username=admin}
  sasl.password=admin-secret)

# The cases of 0135 and 0142 are named to leave out those for share groups.
running=()
beside() { step "librdkafka/$1" "${@:2}" & running+=($!); }
beside 0097_ssl_verify ssl_verify
beside 0135_sasl_credentials rd 0135 do_test: "$SASL" "${admin[@]}"
for t in consumer producer txn_producer reauth_failure; do
  beside "0142_$t" rd 0142 "do_test_$t" "$CLEAR" "${admin[@]}" security.protocol=sasl_plaintext
done
beside 0142_oauthbearer rd 0142 do_test_oauthbearer "$CLEAR" security.protocol=sasl_plaintext \
  sasl.mechanism=OAUTHBEARER sasl.oauthbearer.config=principal=admin
wait "${running[@]}"
# The other cases of 0126 test how the client gets a token, some from a cloud's metadata service.
step librdkafka/0126_valid oidc 'and consumer with oidc configuration: client_credentials'
step librdkafka/0126_expired oidc 'Test OAUTHBEARER/OIDC failing with expired JWT'
step librdkafka/0126_forged oidc 'Test OAUTHBEARER/OIDC failing with invalid JWT'
for t in Acls UserScramCredentials; do
  step "librdkafka/0081_$t" rd 0081 $t "$SASL" "${admin[@]}"
done
