// Package suite imports confluent-kafka-go only to pin its version in go.mod. The "run" script
// runs that version's test suite.
package suite

import _ "github.com/confluentinc/confluent-kafka-go/v2/kafka"
