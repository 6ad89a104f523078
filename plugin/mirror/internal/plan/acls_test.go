package plan

import "testing"

func TestCoversPrefix(t *testing.T) {
	for pattern, want := range map[string]bool{
		"o.*": true, "orders2|orders.*": true, ".*|a": true,
		"": false, "orders": false, "orders2.*|a": false, "a(b|o.*|c)": false, "[a|o.*|c]": false, `a\|o.*`: false, `\Qa|o.*`: false,
	} {
		if coversPrefix(pattern, "orders") != want {
			t.Errorf("%s covers orders: %t", pattern, !want)
		}
	}
}
