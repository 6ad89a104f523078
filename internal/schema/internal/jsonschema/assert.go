package jsonschema

import (
	"math/big"
	"strings"
	"unicode/utf8"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
	"github.com/moldau-broker/moldau/internal/schema/internal/walk"
)

// assert checks a keyword that has no subschemas. It ignores unknown keywords, and those for another type of value.
func (c *validator) assert(schema *jsontree.Value, keyword string, arg, v *jsontree.Value) error {
	switch kind := v.Kind(); {
	case keyword == "type":
		return c.assertType(arg, v)
	case keyword == "const", keyword == "enum" && arg.Is(jsontree.Array):
		return c.assertListed(keyword, arg, v)
	case kind == jsontree.Number:
		return c.assertNumber(schema, keyword, arg, v)
	case kind == jsontree.String && (keyword == "minLength" || keyword == "maxLength"):
		return c.assertCount("the length", utf8.RuneCountInString(v.Text), keyword, arg)
	case kind == jsontree.String && keyword == "pattern":
		if matches, known := c.patterns.match(arg.Text, v.Text, &c.Budget); known && !matches {
			return walk.Errorf("%s does not match the pattern %q", v, arg.Text)
		}
	case kind == jsontree.Array && (keyword == "minItems" || keyword == "maxItems"):
		return c.assertCount("the number of items", len(v.Items), keyword, arg)
	case kind == jsontree.Array && keyword == "uniqueItems" && arg.Text == "true":
		return c.assertUnique(v.Items)
	case kind == jsontree.Object && (keyword == "minProperties" || keyword == "maxProperties"):
		return c.assertCount("the number of properties", len(v.Items), keyword, arg)
	case kind == jsontree.Object && keyword == "required":
		return c.assertRequired(arg, v)
	}
	return nil
}

var typeNames = [...]string{
	jsontree.Null: "null", jsontree.Bool: "boolean", jsontree.Number: "number", jsontree.String: "string", jsontree.Array: "array", jsontree.Object: "object",
}

func (c *validator) assertType(arg, v *jsontree.Value) error {
	names := arg.Items
	if !arg.Is(jsontree.Array) {
		names = []*jsontree.Value{arg}
	}
	c.Spend(len(names))
	var wanted []string
	for _, name := range names {
		if name.Text == typeNames[v.Kind()] {
			return nil
		}
		if name.Text == "integer" && v.Is(jsontree.Number) {
			if number := c.number(v); number != nil && number.IsInt() {
				return nil
			}
		}
		wanted = append(wanted, name.Text[:min(len(name.Text), 20)])
	}
	return walk.Errorf("want the type %s, not %s", strings.Join(wanted, " or "), v)
}

func (c *validator) key(v *jsontree.Value) string {
	if c.Exhausted() {
		return ""
	}
	key := valueKey(v)
	c.Spend(1 + len(key)/4)
	return key
}

func (c *validator) assertListed(keyword string, arg, v *jsontree.Value) error {
	if c.enums[arg] == nil {
		listed := arg.Items
		if keyword == "const" {
			listed = []*jsontree.Value{arg}
		}
		c.enums[arg] = map[string]bool{}
		for _, item := range listed {
			c.enums[arg][c.key(item)] = true
		}
	}
	if !c.enums[arg][c.key(v)] {
		return walk.Errorf("%s is not one of the values that the schema lists", v)
	}
	return nil
}

func (c *validator) assertUnique(items []*jsontree.Value) error {
	seen := map[string]bool{}
	for i, item := range items {
		key := c.key(item)
		if seen[key] {
			return walk.InItem(i, walk.Errorf("the array has this item twice, and its items must be unique"))
		}
		seen[key] = true
	}
	return nil
}

func (c *validator) assertRequired(names, v *jsontree.Value) error {
	for _, name := range names.Items {
		if !c.Spend(1+len(name.Text)/64) || v.Get(name.Text) == nil {
			return walk.In(name.Text, walk.Errorf("this property is missing, and is required"))
		}
	}
	return nil
}

// number returns nil for another kind of value, and for a number with too many digits.
func (c *validator) number(v *jsontree.Value) *big.Rat {
	if !v.Is(jsontree.Number) {
		return nil
	}
	number := jsontree.ParseNumber(v.Text)
	if number == nil || !c.Spend(5+(number.Num().BitLen()+number.Denom().BitLen())/8) {
		return nil
	}
	return number
}

func (c *validator) assertNumber(schema *jsontree.Value, keyword string, arg, v *jsontree.Value) error {
	limit := bound{keyword: keyword}
	switch keyword {
	case "exclusiveMinimum", "exclusiveMaximum":
		limit.exclusive = true
	case "minimum", "maximum": // Draft 4 makes them exclusive by a flag.
		flag := schema.Get("exclusiveM" + keyword[1:])
		limit.exclusive = flag.Is(jsontree.Bool) && flag.Text == "true"
	case "multipleOf":
	default:
		return nil
	}
	number := c.number(v)
	switch limit.value = c.number(arg); {
	case number == nil:
		return walk.Errorf("the number has too many digits")
	case keyword != "multipleOf":
		return assertWithin(v.Text, number, limit)
	case limit.value != nil && limit.value.Sign() > 0 && !isMultiple(number, limit.value, &c.Budget):
		return walk.Errorf("%s does not fit %s", v, limit)
	}
	return nil
}

func (c *validator) assertCount(what string, count int, keyword string, limit *jsontree.Value) error {
	return assertWithin(what, big.NewRat(int64(count), 1), bound{value: c.number(limit), keyword: keyword})
}

func assertWithin(what string, value *big.Rat, limit bound) error {
	switch isLower := strings.HasPrefix(limit.keyword, "min") || limit.keyword == "exclusiveMinimum"; {
	case isLower && limit.narrows(bound{value: value}, 1):
		return walk.Errorf("%s is too low for %s", what, limit)
	case !isLower && limit.narrows(bound{value: value}, -1):
		return walk.Errorf("%s is too high for %s", what, limit)
	}
	return nil
}
