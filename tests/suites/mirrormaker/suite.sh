# MirrorMaker 2 between Apache Kafka and this broker, both directions, exactly once, killed and
#   restarted (1 min)
broker main group.initial.rebalance.delay.ms=0
apache_kafka
cat >mm2.properties <<CONF
clusters=apache,main
apache.bootstrap.servers=${ADDRESS[apache]}
main.bootstrap.servers=$BOOTSTRAP
topics=.*$RUN.*
groups=.*$RUN.*
dedicated.mode.enable.internal.rest=true
listeners=http://127.0.0.1:$(free_port)
sync.group.offsets.enabled=true
plugin.discovery=service_load
offset.lag.max=0
CONF
printf '%s\n' {'apache->main','main->apache'}.enabled=true \
  {,{checkpoints,heartbeats,offset-syncs}.topic.}replication.factor=1 \
  {config,offset,status}.storage.replication.factor=1 \
  {refresh.{topics,groups},sync.{topic.configs,group.offsets},emit.checkpoints}.interval.seconds=2 \
  {apache,main}.{exactly.once.source.support=enabled,consumer.isolation.level=read_committed} \
  {apache,main}.{{offset,status}.storage.partitions=2,offset.flush.interval.ms=1000} \
  {apache,main}.scheduled.rebalance.max.delay.ms=0 >>mm2.properties
java_steps Mirror "${ADDRESS[apache]}"
