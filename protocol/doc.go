// Package protocol and its subpackages read and write Kafka's data formats. They contain no broker
// logic. This package itself handles request frames and their headers. The subpackages are:
//
//   - batch: checks, changes, reads and builds record batches (magic 2). Begin there to see what a
//     broker does with a client's records.
//   - codec: compresses and decompresses the records of a batch as streams.
//   - wire: the flexible encoding of the records in Kafka's internal logs.
//   - metadata: the records of the cluster metadata log.
//   - grouprecord: shows the records of __consumer_offsets as JSON.
//   - tagged: the fields that Moldau adds to Kafka's messages.
//   - config: the settings of topics, brokers and groups.
//   - scram: the credentials of SCRAM users, as the metadata log stores them.
//   - pattern: compiles the regular expressions in requests.
//   - schemaid: the id of a schema in front of a record's key or value.
//
// The request and response types come from franz-go's kmsg package. The packages here define no Kafka
// error codes. They return typed errors, which the broker's API layer maps to error codes.
package protocol
