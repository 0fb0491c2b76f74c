package config

// ownTable defines the broker keys that are specific to Oncelog.
var ownTable = []Def{
	{Name: "advertised.neighbors.enable", Type: Boolean, Default: "false", ReadOnly: true, Own: true, Use: Used, Doc: "Whether a single node in a container advertises its own IP address to other containers, in place of a loopback address; true in the image unless advertised.listeners is set."},
	{Name: "broker.suspicion.timeout.ms", Type: Int, Default: "1200", check: atLeast(0), ReadOnly: true, Own: true, Use: Used, clustered: true, Doc: "How long a node may be silent before the others take over its partitions; at least 750, and 0 turns this failure detection off."},
	{Name: "cluster.id", Type: String, check: clusterID, ReadOnly: true, Own: true, Use: Used, Doc: "Cluster id that new log directories are formatted with; empty means a random one."},
	{Name: "connections.max.login.ms", Type: Int, Default: "30000", check: atLeast(1), ReadOnly: true, Own: true, Use: Used, Doc: "How long a new connection may take for the TLS handshake and the login."},
	{Name: "create.topics", Type: String, ReadOnly: true, Own: true, Use: Used, Doc: "Topics to create at startup unless they exist, each as name:partitions:replicas[:cleanup.policy]."},
	{Name: "create.topics.separator", Type: String, Default: ",", ReadOnly: true, Own: true, Use: Used, Doc: "Separator between the entries of create.topics, in addition to white space."},
	{Name: "http.console.enable", Type: Boolean, Default: "true", ReadOnly: true, Own: true, Use: Used, Doc: "Whether the HTTP port serves the console under /ui/; metrics and probes do not depend on it."},
	{Name: "http.console.login.link.enable", Type: Boolean, Default: "false", ReadOnly: true, Own: true, Use: Used, Doc: "Whether a broker without logins logs one-time links that open the console through a forwarded port; true in the image."},
	{Name: "http.console.schema.dir", Type: String, ReadOnly: true, Own: true, Use: Used, Doc: "Directory of Avro and Protobuf schemas with which the console shows records."},
	{Name: "http.console.schema.registry.url", Type: String, check: registryURL, ReadOnly: true, Own: true, Use: Used, Doc: "Schema registry in which the console looks up the schema ids of records."},
	{Name: "http.console.schema.registry.user.info", Type: Password, NullDefault: true, ReadOnly: true, Sensitive: true, Own: true, Use: Used, Doc: "Login for the schema registry, as user:password."},
	{Name: "http.listener", Type: String, Default: "127.0.0.1:9644", check: hostPort, ReadOnly: true, Own: true, Use: Used, Doc: "Address of the console, /metrics, /healthz and /readyz, as host:port; empty turns them off."},
	{Name: "http.security.protocol", Type: String, Default: "PLAINTEXT", check: oneOf(securityProtocols...), ReadOnly: true, Own: true, Use: Used, Doc: "Whether the HTTP port requires TLS and a password; its settings take the prefix listener.name.http."},
	{Name: "java.security.auth.login.config", Type: String, ReadOnly: true, Own: true, Use: Used, Doc: "JAAS file for the mechanisms that have no sasl.jaas.config."},
	{Name: "log.disk.budget", Type: String, check: diskBudget, Scope: ClusterWide, Own: true, Use: Used, Doc: "Space for the logs of this node, as a share of each disk (80%) or a size (500GB); near it, old records are deleted before their retention ends. Empty for no budget."},
	{Name: "log.disk.budget.min.age.ms", Type: Long, Default: "60000", check: between(0, 3153600000000), Scope: ClusterWide, Own: true, Use: Used, Doc: "Minimum age of records that log.disk.budget may delete; producers are throttled instead."},
	{Name: "log.recovery.max.bytes", Type: Long, Default: "1073741824", check: atLeast(1), ReadOnly: true, Own: true, Use: Used, Doc: "Maximum bytes per log directory to recover after a crash; logs are synced in the background to stay below it."},
	{Name: "max.acls", Type: Int, Default: "200000", check: atLeast(1), Scope: ClusterWide, Own: true, Use: Used, Doc: "Maximum number of ACLs."},
	{Name: "max.decompressed.batch.bytes", Type: Long, Default: "2147483647", check: atLeast(1), Scope: ClusterWide, Own: true, Use: Used, Doc: "Maximum size of a produced batch after decompression."},
	{Name: "max.delegation.tokens", Type: Int, Default: "10000", check: atLeast(1), Scope: ClusterWide, Own: true, Use: Used, Doc: "Maximum number of unexpired delegation tokens."},
	{Name: "max.delegation.tokens.per.user", Type: Int, Default: "1000", check: atLeast(1), Scope: ClusterWide, Own: true, Use: Used, Doc: "Maximum number of unexpired delegation tokens of one owner."},
	{Name: "max.groups", Type: Long, Default: "1000000", check: atLeast(1), Scope: ClusterWide, Own: true, Use: Used, Doc: "Maximum number of groups that this broker coordinates."},
	{Name: "max.partitions", Type: Long, Default: "2000000", check: atLeast(1), Scope: ClusterWide, Own: true, Use: Used, Doc: "Maximum number of partitions of all topics."},
	{Name: "max.producer.ids", Type: Long, Default: "1000000", check: atLeast(1), Scope: ClusterWide, Own: true, Use: Used, Doc: "Maximum number of producer ids that one partition tracks."},
	{Name: "max.streams.tasks", Type: Long, Default: "500000", check: atLeast(1), Scope: ClusterWide, Own: true, Use: Used, Doc: "Maximum number of tasks in all streams groups that this broker coordinates."},
	{Name: "max.topics", Type: Long, Default: "1000000", check: atLeast(1), Scope: ClusterWide, Own: true, Use: Used, Doc: "Maximum number of topics; internal topics are always created."},
	{Name: "max.transactional.ids", Type: Long, Default: "10000000", check: atLeast(1), Scope: ClusterWide, Own: true, Use: Used, Doc: "Maximum number of transactional ids that this broker coordinates."},
	{Name: "max.unauthenticated.connections", Type: Int, Default: "4096", check: atLeast(1), ReadOnly: true, Own: true, Use: Used, Doc: "Maximum number of connections that have not finished the TLS handshake and the login."},
	{Name: "sasl.oauthbearer.allow.unsecured", Type: Boolean, Default: "false", ReadOnly: true, Own: true, Use: Used, Doc: "Accept unsigned OAUTHBEARER tokens, with which anyone can claim any name."},
	{Name: "sasl.oauthbearer.required.scope", Type: List, check: listOf(), ReadOnly: true, Own: true, Use: Used, Doc: "Scopes that an OAUTHBEARER token must all have."},
	{Name: "slow.request.ms", Type: Int, Default: "500", check: atLeast(0), ReadOnly: true, Own: true, Use: Used, Doc: "Duration at which a request is counted and traced as slow, excluding the wait of a long poll or a rebalance."},
	{Name: "ssl.keystore.key.location", Type: String, Scope: PerBroker, Own: true, Use: Used, Doc: "PEM file with the private key, if ssl.keystore.location has only the certificates."},
	{Name: "test.faults.enable", Type: Boolean, Default: "false", ReadOnly: true, Own: true, Use: Used, Doc: "Serve /faults, with which tests inject errors, cut connections and move the clock; never set it in production."},
	{Name: "tracing.endpoint", Type: String, check: collectorURL, ReadOnly: true, Own: true, Use: Used, Doc: "URL of the OTLP/HTTP collector for traces of slow requests, or env for the one in OTEL_EXPORTER_OTLP_ENDPOINT; empty turns tracing off."},
	{Name: "tracing.max.per.second", Type: Int, Default: "10", check: atLeast(1), ReadOnly: true, Own: true, Use: Used, Doc: "Maximum number of slow requests that are traced in a second."},
	{Name: "tracing.sample.rate", Type: Double, Default: "1.0", check: between(0, 1), ReadOnly: true, Own: true, Use: Used, Doc: "Fraction of the slow requests that are traced."},
}

// authorizerTable defines the keys that Kafka passes to its authorizer but does not define itself.
var authorizerTable = []Def{
	{Name: "allow.everyone.if.no.acl.found", Type: Boolean, Default: "false", ReadOnly: true, Internal: true, authorizer: true, Use: Used, Doc: "Allow everyone to use a resource that no ACL names."},
	{Name: "super.users", Type: String, ReadOnly: true, Internal: true, authorizer: true, Use: Used, Doc: "Principals that may do everything, separated by semicolons."},
}
