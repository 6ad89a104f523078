package serde

import (
	"strings"
	"testing"
)

const order = ` {"id": 9007199254740993, "total": 99.5, "big": "12", "zip": "007", "note": "a \"gift\" and }more", "day": "2026-01-31", "gone": null,
	"customer": {"city": "Ústí nad Labem", "vip": true}, "empty": [], "none": {}, "a.b": 1, "\u0065sc": 2,
	"items": [{"sku": "a", "tags": []}, {"sku": "b", "tags": ["x", "y"]}], "last": -3}`

func TestFieldFilter(t *testing.T) {
	for want, filters := range map[bool][]string{
		true: {
			"", "id = 9007199254740993", "id>9007199254740992", "total == 99.50", "total < 100", "big > 9", "zip = 7", `zip = "007"`, "last <= -3",
			"customer.city = Ústí nad Labem", "customer.city ~ nad and customer.vip = true", `note ~ "\"gift\" and }"`, "day >= 2026-01-01", "day < 2026-02",
			"gone = null", "customer", "empty", "a.b = 1", "esc = 2", "items.sku = b", "items.1.sku = b", "items.tags = y", "items.tags.0 = x",
			"key:n = 5 and id and total != 1",
		},
		false: {
			"id = 9007199254740992", "total >= 100", `zip = "7"`, "city = Ústí nad Labem", "customer.cit", "gone", "gone < 5", "gone ~ u", "missing != 1",
			"items.0.sku = b", "items.tags = z", "empty = 1", "empty != 1", "none.a", "total.x", "note > 5", "key:id", "id and total = 1",
		},
	} {
		for _, text := range filters {
			if filter, err := ParseFieldFilter(text); err != nil || filter.Matches([]byte(`{"n":5}`), []byte(order)) != want {
				t.Errorf("%s: want %v; error %v", text, want, err)
			}
		}
	}
	for _, text := range []string{"= 1", "a =", "a b", `a = "open`, `a = "\q"`, "a <> 1", "a and"} {
		if _, err := ParseFieldFilter(text); err == nil {
			t.Errorf("%s is accepted", text)
		}
	}
}

// FuzzFieldFilter checks that no filter and no record cause a panic or an endless loop.
func FuzzFieldFilter(f *testing.F) {
	f.Add("items.tags = y and id > 1", order)
	f.Add("a = 1", strings.Repeat("[", 10_000))
	for i := range len(order) {
		f.Add("last = 1", order[:i])
	}
	f.Fuzz(func(_ *testing.T, text, value string) {
		if filter, err := ParseFieldFilter(text); err == nil {
			filter.Matches(nil, []byte(value))
		}
	})
}
