package walk

import "strings"

// MaxProblems is the most reasons that a comparison reports.
const MaxProblems = 100

// Findings are the reasons why a reader cannot read the data of a writer. None means that it can.
//
// The findings about a pair of types know nothing of the way to that pair. So a comparison can remember them,
// and visits each pair once, although the number of ways may be exponential.
type Findings []finding

// finding is a reason, or a step to more findings.
type finding struct {
	kind, format string
	args         []any
	step         string
	below        Findings
}

// Add adds a reason. In format, {reader} and {writer} become "the new schema" and "the old schema".
func (f *Findings) Add(kind, format string, args ...any) {
	if len(*f) < MaxProblems {
		*f = append(*f, finding{kind: kind, format: format, args: args})
	}
}

// AddAt adds a reason that concerns the field named step.
func (f *Findings) AddAt(step, kind, format string, args ...any) {
	if len(*f) < MaxProblems {
		f.Nest(step, Findings{{kind: kind, format: format, args: args}})
	}
}

// Nest adds the findings about the field named step. An empty step adds nothing to their paths.
func (f *Findings) Nest(step string, below Findings) {
	if len(below) > 0 && len(*f) < MaxProblems {
		*f = append(*f, finding{step: step, below: below})
	}
}

// Report calls report for each reason, at most [MaxProblems] times. reader and writer name the two schemas.
func (f Findings) Report(reader, writer string, report func(kind, path, message string)) {
	names := strings.NewReplacer("{reader}", reader, "{writer}", writer)
	seen, left := map[*finding]bool{}, MaxProblems
	var visit func(Findings, []string)
	visit = func(list Findings, path []string) {
		for i := range list {
			one := &list[i]
			if left == 0 || seen[one] {
				return
			}
			seen[one] = true
			switch {
			case one.below == nil:
				left--
				report(one.kind, joinPath(path), sprintf(names.Replace(one.format), one.args))
			case one.step == "":
				visit(one.below, path)
			default:
				visit(one.below, append(path, one.step))
			}
		}
	}
	visit(f, nil)
}

// Comparison remembers the findings about pairs of types of the type T.
type Comparison[T comparable] struct {
	Budget
	known map[[2]T]Findings
}

// NewComparison returns a comparison with a full budget.
func NewComparison[T comparable]() Comparison[T] {
	return Comparison[T]{Budget: ForSchema(), known: map[[2]T]Findings{}}
}

// Once returns the result of compare, which it calls once for each pair. A pair that is met again while it is
// being compared counts as compatible, which ends the comparison of recursive types.
func (c *Comparison[T]) Once(reader, writer T, compare func(reader, writer T) Findings) Findings {
	pair := [2]T{reader, writer}
	found, ok := c.known[pair]
	if ok || !c.Spend(20) || !c.Enter() {
		return found
	}
	defer c.Leave()
	c.known[pair] = nil
	found = compare(reader, writer)
	c.known[pair] = found
	c.Spend(10 * len(found)) // They stay in memory.
	return found
}

// Result returns the findings of the whole comparison. One that was cut short is never compatible.
func (c *Comparison[T]) Result(found Findings) Findings {
	if c.Exhausted() {
		found = nil
		found.Add("TOO_COMPLEX", "the schemas are too large or too deeply nested to be compared; simplify them, or set the level NONE")
	}
	return found
}
