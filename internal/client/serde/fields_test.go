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
			"customer.city = 'Ústí nad Labem'", "customer.city ~ nad and customer.vip = true", `note ~ "\"gift\" and }"`, "day >= 2026-01-01", "day < 2026-02",
			"gone = null", "customer", "empty", "a.b = 1", "esc = 2", "items.sku = b", "items.1.sku = b", "items.tags = y", "items.tags.0 = x",
			"key:n = 5 and id and total != 1", "total = 1 or big = 12", "total = 1 || big = 12", "id && big=12", "id AND big <> 1", ".big = 12", "$.big = 12",
			"items[1].sku = b", ".items[].sku == 'b'", "not gone", "!(total > 100)", "id or gone and gone", "total < '100'", `total = "99.50"`, `note != 'it''s'`,
		},
		false: {
			"id = 9007199254740992", "total >= 100", `zip = "7"`, "city ~ nad", "customer.cit", "gone", "gone < 5", "gone ~ u", "missing != 1",
			"items.0.sku = b", "items.tags = z", "empty = 1", "empty != 1", "none.a", "total.x", "note > 5", "key:id", "id and total = 1",
			"(id or gone) and gone", "not id or gone", "items[0].sku = b", "total > '100'",
		},
	} {
		for _, text := range filters {
			if filter, err := ParseFieldFilter(text); err != nil || filter.Matches([]byte(`{"n":5}`), []byte(order)) != want {
				t.Errorf("%s: want %v; error %v", text, want, err)
			}
		}
	}
	for _, text := range []string{
		"= 1", "a =", "a b", `a = "open`, `a = "\q"`, "a and", "a = 'open", "a = New York", "a = 1 b = 2", "a = 1, b = 2", "a = 1 & b = 2", "a === 1", "a =~ b", "a => 1",
		"a in (1, 2)", "a like 'P%'", "a is null", "a = NULL", "a = P*", "a = [1]", "a > b", "a > 5k", "a = .b", `"a" = 1`, "a->b = 1", "a..b", "a[-1] = 1", "a.* = 1",
		"size(a) > 1", "a+b = 1", "1 < a < 5", "(a", "a)", "a = and b", "select(.a == 1)", strings.Repeat("(", 1000),
	} {
		if _, err := ParseFieldFilter(text); err == nil {
			t.Errorf("%s is accepted", text)
		}
	}
}

func TestFieldsTellWhatARecordHas(t *testing.T) {
	filter, _ := ParseFieldFilter("gone = 1 or empty = 1 or items.sku = z or key:n > 9 or city = Prague")
	for name, field := range filter.Fields() {
		if got := field.Matches([]byte(`{"n":5}`), []byte(order)); got != (name != "city") {
			t.Errorf("%s: %v", name, got)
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
