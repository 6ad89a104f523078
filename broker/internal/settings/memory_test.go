package settings

import "testing"

func TestBudgetsFitTheMemory(t *testing.T) {
	const mib = 1 << 20
	for name, tc := range map[string]struct {
		memory int64
		given  map[string]string
		want   [3]int64 // For all requests, for one, and for compaction.
	}{
		"the memory is unknown":     {0, nil, [3]int64{256 * mib, 100 * mib, 128 * mib}},
		"1 GiB is enough":           {1024 * mib, nil, [3]int64{256 * mib, 100 * mib, 128 * mib}},
		"a small container":         {256 * mib, nil, [3]int64{64 * mib, 32 * mib, 32 * mib}},
		"a file repeats a default":  {256 * mib, map[string]string{requestBytes: "104857600"}, [3]int64{64 * mib, 32 * mib, 32 * mib}},
		"a value that is set stays": {256 * mib, map[string]string{queuedBytes: "209715200"}, [3]int64{200 * mib, 32 * mib, 32 * mib}},
	} {
		s, err := Parse(tc.given, "data", "")
		if err != nil {
			t.Fatal(err)
		}
		s.FitMemory(tc.memory)
		if got := [3]int64{s.Network.QueuedBytes, int64(s.Network.MaxRequestBytes), s.Budget(s.Values, dedupeBytes)}; got != tc.want {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}
