package jsonschema

import (
	"math/big"
	"unicode/utf8"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
	"github.com/moldau-broker/moldau/internal/schema/internal/walk"
)

// Validate checks a value whose JSON has size bytes. It does not check format, unevaluatedProperties,
// unevaluatedItems, and patterns that Go cannot compile.
func (s *Schema) Validate(v *jsontree.Value, size int) error {
	c := validator{walk.ForRecord(size), patterns{}}
	err := c.check(s.root, v)
	if c.Exhausted() {
		return walk.ErrBudget
	}
	return err
}

type validator struct {
	walk.Budget
	patterns patterns
}

func (c *validator) check(n *node, v *jsontree.Value) error {
	if !c.Spend(1+len(v.Text)/64) || !c.Enter() {
		return walk.ErrBudget
	}
	defer c.Leave()
	switch n = n.target(); n.kind {
	case kindAny:
	case kindNothing:
		return walk.Errorf("the schema allows no value here")
	case kindUnknown:
		return walk.Errorf("the value cannot be checked, because the %s is not in the schema or its references", n)
	case kindEnum:
		if !n.values[c.key(v)] {
			return walk.Errorf("%s is not one of the values that the schema lists", v)
		}
	case kindAllOf:
		for _, part := range n.parts {
			if err := c.check(part, v); err != nil {
				return err
			}
		}
	case kindAnyOf, kindOneOf:
		return c.checkChoice(n, v)
	case kindNot:
		if c.check(n.parts[0], v) == nil {
			return walk.Errorf(`%s is excluded by "not"`, v)
		}
	case kindIf:
		if c.check(n.parts[0], v) == nil {
			return c.check(n.parts[1], v)
		}
		return c.check(n.parts[2], v)
	default:
		if n.describes(v) {
			return c.checkConstraints(n, v)
		}
		if !n.untyped {
			return walk.Errorf("want the type %s, not %s", n, v)
		}
	}
	return nil
}

func (c *validator) key(v *jsontree.Value) string {
	key := valueKey(v)
	c.Spend(len(key) / 4)
	return key
}

// describes reports whether n is the type of the value. The kinds from null to object have the same order.
func (n *node) describes(v *jsontree.Value) bool {
	return int(n.kind)-int(kindNull) == int(v.Kind())-int(jsontree.Null)
}

func (c *validator) checkChoice(n *node, v *jsontree.Value) error {
	var telling []error // From the parts that have the type of the value.
	passed := 0
	for _, part := range n.parts {
		switch err := c.check(part, v); {
		case c.Exhausted():
			return walk.ErrBudget
		case err == nil && n.kind == kindAnyOf:
			return nil
		case err == nil:
			passed++
		case part.target().describes(v):
			telling = append(telling, err)
		}
	}
	switch {
	case passed == 1:
		return nil
	case passed > 1:
		return walk.Errorf("%s fits %d parts of a oneOf, and must fit exactly one", v, passed)
	case len(telling) == 1:
		return telling[0]
	}
	return walk.Errorf("%s fits no part of %s", v, n)
}

func checkBounds(what string, value *big.Rat, lower, upper bound) error {
	switch at := (bound{value: value}); {
	case lower.narrows(at, 1):
		return walk.Errorf("%s is too low for %s", what, lower)
	case upper.narrows(at, -1):
		return walk.Errorf("%s is too high for %s", what, upper)
	}
	return nil
}

func (c *validator) checkConstraints(n *node, v *jsontree.Value) error {
	count := func(n int) *big.Rat { return big.NewRat(int64(n), 1) }
	switch n.kind {
	case kindNumber:
		number := jsontree.ParseNumber(v.Text)
		switch {
		case number == nil || !c.Spend(5+(number.Num().BitLen()+number.Denom().BitLen())/8):
			return walk.Errorf("the number has too many digits")
		case n.isInteger && !number.IsInt():
			return walk.Errorf("want an integer, not %s", v)
		case n.multipleOf != nil && !isMultiple(number, n.multipleOf, &c.Budget):
			return walk.Errorf("%s does not fit %s", v, bound{value: n.multipleOf, keyword: "multipleOf"})
		}
		return checkBounds(v.Text, number, n.lower, n.upper)
	case kindString:
		if n.pattern != nil {
			if matches, known := c.patterns.match(*n.pattern, v.Text, &c.Budget); known && !matches {
				return walk.Errorf("%s does not match the pattern %q", v, *n.pattern)
			}
		}
		return checkBounds("the length", count(utf8.RuneCountInString(v.Text)), n.lower, n.upper)
	case kindArray:
		contained, err := c.checkItems(n, v)
		if err == nil && n.contains != nil {
			least := n.matching[0]
			if least.value == nil {
				least = bound{value: count(1), keyword: "minContains"}
			}
			err = checkBounds(`the number of items that fit "contains"`, count(contained), least, n.matching[1])
		}
		if err != nil {
			return err
		}
		return checkBounds("the number of items", count(len(v.Items)), n.lower, n.upper)
	case kindObject:
		if err := c.checkProperties(n, v); err != nil {
			return err
		}
		return checkBounds("the number of properties", count(len(v.Items)), n.lower, n.upper)
	}
	return nil
}

func (c *validator) checkItems(n *node, v *jsontree.Value) (contained int, err error) {
	seen := map[string]bool{}
	for i, item := range v.Items {
		if err := c.check(n.item(i), item); err != nil {
			return 0, walk.InItem(i, err)
		}
		if n.contains != nil && c.check(n.contains, item) == nil {
			contained++
		}
		if n.uniqueItems {
			key := c.key(item)
			if seen[key] {
				return 0, walk.InItem(i, walk.Errorf("the array has this item twice, and its items must be unique"))
			}
			seen[key] = true
		}
	}
	return contained, nil
}

func (c *validator) checkProperties(n *node, v *jsontree.Value) error {
	c.Spend(len(n.required))
	for _, name := range n.required {
		if v.Get(name) == nil {
			return walk.In(name, walk.Errorf("this property is missing, and is required"))
		}
	}
	for i, name := range v.Keys {
		if err := c.checkProperty(n, name, v.Items[i]); err != nil {
			return walk.In(name, err)
		}
		if err := c.check(n.dependencies.byName[name], v); err != nil {
			return err
		}
	}
	return nil
}

func (c *validator) checkProperty(n *node, name string, v *jsontree.Value) error {
	if err := c.check(n.propertyNames, jsontree.New(jsontree.String, name)); err != nil {
		return err
	}
	listed := n.properties.byName[name] != nil
	for _, pattern := range n.patternProperties.names {
		matches, known := c.patterns.match(pattern, name, &c.Budget)
		if listed = listed || matches || !known; matches {
			if err := c.check(n.patternProperties.byName[pattern], v); err != nil {
				return err
			}
		}
	}
	switch {
	case listed:
		return c.check(n.properties.byName[name], v)
	case n.additional.target().kind == kindNothing:
		return walk.Errorf("the schema does not have this property, and allows no others")
	}
	return c.check(n.additional, v)
}
