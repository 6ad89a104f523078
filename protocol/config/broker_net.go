package config

// networkSettings lists the settings of listeners, connections and requests.
func networkSettings() []*SettingDefinition {
	return []*SettingDefinition{
		{
			Name: "advertised.listeners", Type: List, NoDefault: true, Class: Works,
			Doc: "The addresses handed to clients, one a listener; without it, what the listener is bound to.",
		},
		{
			Name: "background.threads", Type: Int, Default: "10", Class: Inert, Update: ClusterWide,
			Doc: "Size of a thread pool or queue that does not exist here.", check: minValidator(1),
		},
		{
			Name: "client.quota.callback.class", Type: ClassRef, NoDefault: true, Class: Ignored,
			Doc:     "A Java class that computes quotas; no Java runs here.",
			Instead: "only the quotas of kafka-configs apply",
		},
		{
			Name: "connections.max.idle.ms", Type: Long, Default: "600000", Class: Works,
			Doc: "After how long without traffic a connection is closed.",
		},
		{
			Name: "fetch.max.bytes", Type: Int, Default: "57671680", Class: Works,
			Doc: "The maximum size of a fetch response, regardless of what the client requests.", check: minValidator(1024),
		},
		{
			Name: "fetch.purgatory.purge.interval.requests", Type: Int, Default: "1000", Class: Inert,
			Doc: "Setting of Kafka's purgatories, which do not exist here.",
		},
		{
			Name: "listener.security.protocol.map", Type: String, Default: "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT", Class: Works, FileOnly: true, Update: PerBroker,
			Doc: "Which security protocol each listener speaks.",
		},
		{
			Name: "listeners", Type: List, Default: "PLAINTEXT://localhost:9092", Class: Works, FileOnly: true, Update: PerBroker,
			Doc: "The addresses to bind, as NAME://HOST:PORT; an empty host binds every interface. The default is PLAINTEXT://:9092 " +
				"with --from-environment in a container, or if the settings advertise or name a host that is not only loopback.",
		},
		{
			Name: "max.connection.creation.rate", Type: Int, Default: "2147483647", Class: Works, Update: ClusterWide,
			Doc: "How many connections a second are accepted.", check: minValidator(0),
		},
		{
			Name: "max.connections", Type: Int, Default: "2147483647", Class: Works, Update: ClusterWide,
			Doc: "The most connections to this broker at a time.", check: minValidator(0),
		},
		{
			Name: "max.connections.per.ip", Type: Int, Default: "2147483647", Class: Works, Update: ClusterWide,
			Doc: "The most connections from one address at a time.", check: minValidator(0),
		},
		{
			Name: "max.connections.per.ip.overrides", Type: String, Class: Works, Update: ClusterWide,
			Doc: "Other limits for some addresses, as host:limit pairs.",
		},
		{
			Name: "max.incremental.fetch.session.cache.slots", Type: Int, Default: "1000", Class: Works,
			Doc: "How many incremental fetch sessions are kept.", check: minValidator(0),
		},
		{
			Name: "max.request.partition.size.limit", Type: Int, Default: "2000", Class: Works,
			Doc: "The maximum number of partitions in one DescribeTopicPartitions response.", check: minValidator(1),
		},
		{
			Name: "num.io.threads", Type: Int, Default: "8", Class: Inert, Update: ClusterWide,
			Doc: "Size of a thread pool or queue that does not exist here.", check: minValidator(1),
		},
		{
			Name: "num.network.threads", Type: Int, Default: "3", Class: Inert, Update: ClusterWide,
			Doc: "Size of a thread pool or queue that does not exist here.", check: minValidator(1),
		},
		{
			Name: "queued.max.request.bytes", Type: Long, Default: "-1", Class: Works,
			Doc: "The memory that requests being decoded may take together; -1 is 256 MiB, or a quarter of the node's memory if that is less.",
		},
		{
			Name: "queued.max.requests", Type: Int, Default: "500", Class: Inert,
			Doc: "Size of a thread pool or queue that does not exist here.", check: minValidator(1),
		},
		{
			Name: "quota.window.num", Type: Int, Default: "11", Class: Works,
			Doc: "The number of periods over which usage is averaged.", check: minValidator(1),
		},
		{
			Name: "quota.window.size.seconds", Type: Int, Default: "1", Class: Works,
			Doc: "The length of each period over which usage is averaged.", check: minValidator(1),
		},
		{
			Name: "request.timeout.ms", Type: Int, Default: "30000", Class: Works,
			Doc: "How long a request to the transaction coordinator waits until its records are committed.",
		},
		{
			Name: "socket.connection.setup.timeout.max.ms", Type: Long, Default: "30000", Class: Ignored,
			Doc:     "How far the timeout of a new connection grows after failed attempts.",
			Instead: "every attempt to connect has the timeout socket.connection.setup.timeout.ms",
		},
		{
			Name: "socket.connection.setup.timeout.ms", Type: Long, Default: "10000", Class: Works,
			Doc: "How long a node waits for a new connection to another node.",
		},
		{
			Name: "socket.listen.backlog.size", Type: Int, Default: "50", Class: Ignored,
			Doc:     "How many connections may wait to be accepted.",
			Instead: "the queue has the operating system's largest size (net.core.somaxconn on Linux)",
		},
		{
			Name: "socket.receive.buffer.bytes", Type: Int, Default: "102400", Class: Works,
			Doc: "The receive buffer of an accepted socket. If it is not set or -1, the operating system adapts the size.",
		},
		{
			Name: "socket.request.max.bytes", Type: Int, Default: "104857600", Class: Works,
			Doc: "The largest request that is read.", check: minValidator(1),
		},
		{
			Name: "socket.send.buffer.bytes", Type: Int, Default: "102400", Class: Works,
			Doc: "The send buffer of an accepted socket. If it is not set or -1, the operating system adapts the size.",
		},
	}
}
