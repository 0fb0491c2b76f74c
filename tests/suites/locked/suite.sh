# Clients and tools with TLS, every SASL mechanism, client certificates, delegation tokens,
#   re-authentication and ACLs (7 min)
# Its parts are tools, librdkafka and the libraries in clients.sh. APACHE=1 runs it against Apache
# Kafka with the same settings.
need go openssl
[ -z "$GIVEN" ] || { say "starts its own broker; APACHE=1 selects Apache Kafka"; exit 3; }
[ "$NODES" = 1 ] || { say "runs on a single node only"; exit 3; }
kafka_jars
. "$SUITES/java-tools/checks.sh"
. "$DIR/broker.sh"
. "$DIR/clients.sh"
for p in kgo tools librdkafka; do
  if part "$p"; then . "$DIR/$p.sh"; fi
done
