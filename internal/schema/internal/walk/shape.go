package walk

import "github.com/moldau-broker/moldau/internal/schema/typed"

// Shaper has what each language needs to turn its types, of the type T, into a [typed.Type].
type Shaper[T comparable] struct {
	Budget
	parts       func(T) []T
	isRecursive map[T]bool
	types       int
}

// NewShaper returns a shaper with a full budget. parts returns the types that a type uses directly.
func NewShaper[T comparable](parts func(T) []T) *Shaper[T] {
	return &Shaper[T]{Budget: ForSchema(), parts: parts, isRecursive: map[T]bool{}}
}

// Count counts a type and reports whether the walk may go on. A few types that use each other twice describe a huge tree.
func (s *Shaper[T]) Count() bool {
	if s.types++; s.types > typed.MaxColumns*typed.MaxDepth {
		s.steps = -1
	}
	return s.Spend(1)
}

// IsOpaque reports whether the record t, which lies inside of depth other types, must be JSON. That is so if it
// contains itself. The top record is an exception, so that its other fields are columns.
func (s *Shaper[T]) IsOpaque(t T, depth int) bool {
	if depth == 0 {
		return false
	}
	if is, known := s.isRecursive[t]; known {
		return is
	}
	seen := map[T]bool{}
	for stack := []T{t}; len(stack) > 0 && !seen[t]; {
		parts := s.parts(stack[len(stack)-1])
		stack = stack[:len(stack)-1]
		if !s.Spend(1 + len(parts)) {
			break
		}
		for _, part := range parts {
			if !seen[part] {
				seen[part], stack = true, append(stack, part)
			}
		}
	}
	s.isRecursive[t] = seen[t]
	return seen[t]
}

// Result returns the type, or [typed.ErrTooWide] if the walk was cut short or the type has too many columns.
func (s *Shaper[T]) Result(t *typed.Type) (*typed.Type, error) {
	if s.Exhausted() || countColumns(t) > typed.MaxColumns {
		return nil, typed.ErrTooWide
	}
	return t, nil
}

func countColumns(t *typed.Type) (n int) {
	for _, f := range t.Fields {
		n += countColumns(f.Type)
	}
	return max(n, 1)
}

// MaxValues returns the most bytes of [typed.Values] that size bytes may become. That allows a million elements. It is less
// than [MaxOutput], because a broker holds them for records that any producer can make in 15 kB.
func MaxValues(size int) int { return size + min(MaxOutput(size), 16<<20) }
