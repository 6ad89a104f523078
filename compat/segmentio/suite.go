// Package suite imports kafka-go only to pin its version in go.mod. The script "run" runs
// kafka-go's own tests at that version.
package suite

import _ "github.com/segmentio/kafka-go"
