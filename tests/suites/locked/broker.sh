# Starts the broker. admin is a super user, and alice may use the names that begin with app-.
# Both have a certificate, a signed token and the password NAME-secret.

certificate() { # NAME OPTION...
  openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj "/O=Suites/CN=$1" -keyout "$1.key" \
    -out "$1.crt" "${@:2}"
  cat "$1.key" "$1.crt" >"$1.pem"
}
base64url() { basenc --base64url -w0 | tr -d =; }
jwt() { # USER KEY SECONDS
  local text
  text=$(printf '{"alg":"RS256","kid":"one"}' | base64url).$(
    printf '{"sub":"%s","iss":"suites","aud":"kafka","iat":%d,"exp":%d}' \
      "$1" $((EPOCHSECONDS - 7200)) $((EPOCHSECONDS + $3)) | base64url)
  printf %s.%s "$text" "$(printf %s "$text" | openssl dgst -sha256 -sign "$2" | base64url)"
}
credentials() {
  local name
  for name in ca issuer; do certificate $name; done
  for name in broker admin alice; do
    certificate $name -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE \
      -addext subjectAltName=IP:127.0.0.1,DNS:localhost
    jwt $name issuer.key 7200 >$name.jwt
  done
  printf '{"keys":[{"kty":"RSA","kid":"one","alg":"RS256","e":"AQAB","n":"%s"}]}' \
    "$(openssl rsa -in issuer.key -noout -modulus | cut -d= -f2 | basenc -d --base16 | base64url)" \
    >jwks.json
}

# prepare COMMAND...: runs a command that later steps depend on.
prepare() {
  (set -e; "$@") >>prepare.log 2>&1
  [ $? = 0 ] || { tail prepare.log >&2; die "$1 failed, see $OUT/prepare.log"; }
}
prepare credentials

SASL=127.0.0.1:$(free_port)  # SASL_SSL
BRIEF=127.0.0.1:$(free_port) # SASL_SSL, sessions of 4 s
CLEAR=127.0.0.1:$(free_port) # SASL_PLAINTEXT, sessions of 10 s, unsigned tokens
MTLS=127.0.0.1:$(free_port)  # SSL with client certificates
listeners=SASL://$SASL,BRIEF://$BRIEF,CLEAR://$CLEAR,MTLS://$MTLS
protocols=SASL:SASL_SSL,BRIEF:SASL_SSL,CLEAR:SASL_PLAINTEXT,MTLS:SSL,CONTROLLER:SSL
settings=(
  "listener.security.protocol.map=$protocols" inter.broker.listener.name=MTLS
  ssl.{key,trust}store.type=PEM "ssl.keystore.location=$OUT/broker.pem"
  "ssl.truststore.location=$OUT/ca.crt" ssl.client.auth=required
  'ssl.principal.mapping.rules=RULE:^CN=([a-z]+),O=Suites$/$1/'
  sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER
  connections.max.reauth.ms=10000 listener.name.sasl.connections.max.reauth.ms=0
  listener.name.brief.connections.max.reauth.ms=4000
  "$AUTHORIZER" 'super.users=User:admin;User:broker' delegation.token.secret.key=token-secret
  group.initial.rebalance.delay.ms=0 num.partitions=4
)
passwords='user_admin="admin-secret" user_alice="alice-secret"'
oauth=$MODULES.oauthbearer.OAuthBearer
for l in listener.name.{sasl,brief,clear}; do
  settings+=("$l.plain.sasl.jaas.config=$MODULES.plain.PlainLoginModule required $passwords;"
    $l.scram-sha-{256,512}".sasl.jaas.config=$MODULES.scram.ScramLoginModule required;")
  jaas="$l.oauthbearer.sasl.jaas.config=${oauth}LoginModule required"
  case $l in
    *.clear) settings+=("$jaas unsecuredLoginStringClaim_sub=\"broker\";");;
    *) settings+=("$jaas;" "$l.sasl.oauthbearer.jwks.endpoint.url=file://$OUT/jwks.json"
      $l.sasl.oauthbearer.expected.{issuer=suites,audience=kafka}
      "$l.oauthbearer.sasl.server.callback.handler.class=${oauth}ValidatorCallbackHandler");;
  esac
done
if [ -n "${APACHE:-}" ]; then
  controller=127.0.0.1:$(free_port)
  KAFKA_JVM="$JAVA_FLAGS -Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=file://$OUT/jwks.json" \
    apache_kafka "${settings[@]}" "listeners=$listeners,CONTROLLER://$controller" \
    "controller.quorum.voters=1@$controller"
else
  printf '%s\n' "${settings[@]}" >main.properties
  broker main "listeners=$listeners"
fi
BOOTSTRAP=$SASL

# java_config MECHANISM USER SECRET: prints the settings of a Java client. Two mechanisms are not
# SASL's: SSL uses the user's certificate, and TOKEN is a delegation token.
java_config() {
  local login="required username=\"$2\" password=\"$3\""
  printf '%s\n' ssl.truststore.type=PEM "ssl.truststore.location=$OUT/ca.crt"
  case $1 in
    SSL) # Old clients read an unencrypted key only from the settings.
      printf '%s\n' security.protocol=SSL ssl.keystore.type=PEM \
        "ssl.keystore.key=$(paste -sd' ' "$2.key")" \
        "ssl.keystore.certificate.chain=$(paste -sd' ' "$2.crt")"
      return;;
    PLAIN) login="plain.PlainLoginModule $login";;
    SCRAM*) login="scram.ScramLoginModule $login";;
    TOKEN) login="scram.ScramLoginModule $login tokenauth=true";;
    OAUTHBEARER) login="oauthbearer.OAuthBearerLoginModule $login"
      echo 'sasl.login.callback.handler.class=Client$Bearer';;
  esac
  printf '%s\n' security.protocol=SASL_SSL "sasl.mechanism=${1/TOKEN/SCRAM-SHA-256}" \
    "sasl.jaas.config=$MODULES.$login;"
}
for u in admin alice; do java_config PLAIN $u $u-secret >$u.properties; done

as() { k "$2" --command-config "$OUT/$1.properties" "${@:3}"; } # USER TOOL ARGUMENT...

# new_token OPTION...: creates a delegation token for alice, and sets id and hmac.
new_token() {
  as alice delegation-tokens --create --max-life-time-period -1 "$@"; ok
  read -r id hmac _ < <(grep '== *User:alice' <<<"$out")
}

accounts() {
  local user
  as admin acls --add --allow-principal User:alice --operation All \
    --resource-pattern-type prefixed --{topic,group,transactional-id}=app-; ok
  for user in {alice,admin}:{256,512}; do
    as admin configs --alter --user "${user%:*}" \
      --add-config "SCRAM-SHA-${user#*:}=[password=${user%:*}-secret]"; ok
  done
}
prepare accounts
