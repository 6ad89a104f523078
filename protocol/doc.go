// Package protocol reads and writes Kafka's formats. It knows nothing about brokers.
//
//   - batch: checks, changes, reads and builds record batches (magic 2). Begin there to
//     see what a broker does with a client's records.
//   - codec: compresses and decompresses the records of a batch as streams.
//   - metadata: the records of the cluster metadata log.
//   - config: the settings of topics, brokers and groups.
//   - keystore, jaas, scram, oauthlogin: the parts of TLS and SASL that brokers and tools share.
//   - pattern: compiles the regular expressions in requests.
//
// This package itself holds request frames and their headers.
//
// These packages define neither the request and response types (see franz-go's kmsg) nor error
// codes. They return typed errors, which the broker's API layer maps to Kafka's error codes.
package protocol
