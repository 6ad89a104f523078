package coordinator

import "testing"

// TestPartition checks that PartitionForKey agrees with Java's String.hashCode. The expected values
// were calculated by hand from the definition of that method.
func TestPartition(t *testing.T) {
	for name, tc := range map[string]struct {
		key  string
		want int32
	}{
		"empty hashes to zero":               {"", 0},
		"one unit":                           {"a", 97 % 50},
		"two units":                          {"ab", (97*31 + 98) % 50},
		"least integer counts as zero":       {"polygenelubricants", 0},
		"negative hash is negated":           {"my-group", 1906497762 % 50}, // The hash is -1906497762.
		"surrogate pair counts as two units": {"\U0001F600", (0xD83D*31 + 0xDE00) % 50},
	} {
		t.Run(name, func(t *testing.T) {
			if got := PartitionForKey(tc.key, 50); got != tc.want {
				t.Errorf("PartitionForKey(%q, 50) = %d, want %d", tc.key, got, tc.want)
			}
		})
	}
}
