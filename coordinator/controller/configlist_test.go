package controller

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestApplyToList checks the APPEND and SUBTRACT operations on list configs. The expected results
// follow Kafka's ConfigurationControlManager.incrementalAlterConfigResource.
func TestApplyToList(t *testing.T) {
	const add, subtract = kmsg.IncrementalAlterConfigOpAppend, kmsg.IncrementalAlterConfigOpSubtract
	for name, tc := range map[string]struct {
		list        string
		op          kmsg.IncrementalAlterConfigOp
		value, want string
	}{
		"APPEND adds only new items":       {"a,b", add, "b,c", "a,b,c"},
		"APPEND of a comma adds nothing":   {"a", add, ",", "a"},
		"SUBTRACT removes one occurrence":  {"a,b,a", subtract, "a", "b,a"},
		"SUBTRACT ignores an unknown item": {"a", subtract, "b", "a"},
	} {
		if got := (ConfigAlteration{Op: tc.op, Value: &tc.value}).AppendOrSubtractListItems(tc.list); got != tc.want {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}
