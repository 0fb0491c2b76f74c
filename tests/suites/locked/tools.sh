# Kafka's tools for ACLs, credentials, quotas and tokens. Steps depend on earlier ones.
acls() { as admin acls "$@"; ok; }
configs() { as admin configs "$@"; ok; }
a=(--entity-type users --entity-name a)

acls_add() {
  acls --add --allow-principal User:a --producer --topic t --transactional-id x
  acls --add --allow-principal User:a --consumer --topic t --group g
  acls --list --principal User:a
  lines 'principal=User:a, host=\*.*ALLOW' 7; lines =WRITE 2; lines =READ 2; lines =CREATE 1
}
acls_deny_range() {
  acls --add --deny-principal User:a --deny-host 10.0.0.0/8 --operation All --topic t \
    --resource-pattern-type prefixed
  acls --list --topic t --resource-pattern-type match
  lines principal= 5; has 'host=10.0.0.0/8, operation=ALL, permissionType=DENY'
}
acls_remove() {
  acls --remove --allow-principal User:a --operation Read --topic t --force
  acls --list; lines 'principal=User:a,' 7; lines 'User:a,.*=READ' 1
}
acls_refused() { as alice acls --list; fails; has ClusterAuthorizationException; }
users() {
  configs --alter --add-config 'SCRAM-SHA-512=[iterations=8192,password=p]' "${a[@]}"
  configs --alter --add-config consumer_byte_rate=4096 "${a[@]}"
  configs --describe --entity-type users
  has "user-principal 'a' are SCRAM-SHA-512=iterations=8192"
  has "user-principal 'a' are consumer_byte_rate=4096"
  java_config SCRAM-SHA-512 a p >a.properties
  as a topics --create --topic t; ok
  as a topics --list; equal "$out" t
  configs --alter --delete-config SCRAM-SHA-512 "${a[@]}"
  as a topics --list; fails; has 'invalid credentials'
}
quotas() {
  local client
  for client in '--entity-name c' --entity-default; do
    configs --alter --add-config producer_byte_rate=1024,request_percentage=200 "${a[@]}" \
      --entity-type clients $client
  done
  configs --describe --entity-type users --entity-type clients
  lines producer_byte_rate=1024 2; lines request_percentage=200 2; has 'default client-id'
  configs --alter --add-config connection_creation_rate=100 --entity-type ips --entity-name 10.9.9.9
  configs --describe --entity-type ips; has "ip '10.9.9.9' are connection_creation_rate=100"
}
tokens() {
  new_token --renewer-principal User:admin
  java_config TOKEN "$id" "$hmac" >token.properties
  as alice delegation-tokens --describe --owner-principal User:alice; ok
  has "^$id .*\[User:admin\]"
  as token delegation-tokens --describe; fails; has UnsupportedByAuthenticationException
  as admin delegation-tokens --renew --renew-time-period -1 --hmac "$hmac"; ok; has 'New expiry'
  as alice delegation-tokens --expire --expiry-time-period -1 --hmac "$hmac"; ok
  as token topics --list; fails; has 'invalid credentials'
}
for s in acls_{add,deny_range,remove,refused} users quotas tokens; do step "tools/$s" "$s"; done
