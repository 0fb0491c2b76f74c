# franz-go's own tests of logins, and its transactional pipeline with a client certificate.
. "$SUITES/kgo/build.sh"
kgo_test() { # PATTERN
  out=$(KGO_SEEDS=$MTLS KGO_TEST_TLS=ca:ca.crt,cert:admin.crt,key:admin.key \
    KGO_TEST_SCRAM=admin:admin-secret \
    KGO_TEST_SCRAM_SEEDS=$CLEAR KGO_TEST_OAUTH_SEEDS=$CLEAR KGO_TEST_RF=1 KGO_TEST_RECORDS=5000 \
    KGO_LOG_LEVEL=none "$BUILD/kgo.test" -test.v -test.timeout 200s -test.run "$1" \
    -test.skip //848 2>&1) && rc=0 || rc=$?
  echo "$out"; ok; has '^--- PASS'
}
for t in TestSCRAMAuth TestSCRAMAuthBadCredentials TestOAuthAuth TestTxnEtl; do
  step "kgo/$t" kgo_test "^$t\$"
done
