// Package suite imports the franz-go client only to pin its version in go.mod. The "run"
// script runs that version's test suite.
package suite

import _ "github.com/twmb/franz-go/pkg/kgo"
