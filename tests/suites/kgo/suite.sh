# Go, franz-go v1.22.6: the integration tests of its kgo package (2 min)
# Like all Go suites, it is built from the public sources as a separate module. franz-go's test
# variables apply, such as KGO_TEST_RECORDS (default 50000).
tests='Issue325|ConsumeTopicRetrieval|ConsumeTopicRetrieval_Many|ConsumeRegex
ConsumeRegexShareSkipsInternal|848RegexBrokerResolves|Issue337|DirectPartitionPurge|Issue434
AddRemovePartitions|PauseIssue489|PauseIssueOct2023|Issue523|Issue648|Issue810|Issue865
IssueFetchLargerThanBrokerMaxReadBytes|Pooling|HookPollStart|ConsumeMaxDecompressBatchBytes
UnknownGroupOffsetFetchPinned|Ping|Issue1034|GroupSimple|GroupETL|Client_Produce|Issue769
IssueProduceBrokerTooOldFailsRecords|IssueProduceSyncManualPartitionNegativeDoesNotPanic|Issue831
Client_ProduceLargeMessages|TxnEtl|ShareGroup|ShareGroupETL|ShareGroupAckOnClose
ShareGroupOffsetsAdmin|SCRAMAuth|SCRAMAuthBadCredentials|OAuthAuth'
. "$DIR/build.sh"
# TestShareGroupETL may release a record five times and still expects it. So franz-go runs these
# tests against Kafka with a delivery limit of 10.
broker main num.partitions=4 group.share.delivery.count.limit=10
KGO_SEEDS=$BOOTSTRAP KGO_TEST_RF=$REPLICAS KGO_TEST_RECORDS=${KGO_TEST_RECORDS:-50000} \
  KGO_LOG_LEVEL=${KGO_LOG_LEVEL:-none} \
  "$BUILD/kgo.test" -test.v -test.timeout 550s -test.run "${ONLY:-^Test(${tests//$'\n'/|})\$}" \
  >"$OUT/kgo.log" 2>&1
collect "" "$OUT/other" < <(go_results "$OUT/kgo.log")
