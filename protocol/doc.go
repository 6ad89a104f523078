// Package protocol and its subpackages read and write Kafka's data formats. They contain no broker
// logic. This package itself handles request frames and their headers. The subpackages are:
//
//   - batch: checks, changes, reads and builds record batches (magic 2). Begin there to see what a
//     broker does with a client's records.
//   - codec: compresses and decompresses the records of a batch as streams.
//   - metadata: the records of the cluster metadata log.
//   - config: the settings of topics, brokers and groups.
//   - scram: the credentials of SCRAM users, as the metadata log stores them.
//
// The request and response types come from franz-go's kmsg package. The packages here define no Kafka
// error codes. They return typed errors, which the broker's API layer maps to error codes.
package protocol
