// Package walk has what the walks over schemas and records share in all three languages: a budget that ends
// them, errors that name a field, and the findings of a comparison.
package walk

import (
	"errors"

	"github.com/moldau-broker/moldau/internal/schema/internal/jsontree"
)

// Budget bounds the steps and the depth of one walk. A step is work of some nanoseconds that allocates some
// bytes at most. Once it is exhausted it stays so, and every branch of the walk ends at once.
type Budget struct{ steps, depth int }

// ErrBudget is the error of a walk over a record that has exhausted its budget.
var ErrBudget = errors.New("the value is nested too deeply, or is too large for its bytes")

// ForSchema returns the budget to check or compare schemas. It lasts a fraction of a second.
func ForSchema() Budget { return Budget{steps: 5_000_000, depth: 4 * jsontree.MaxDepth} }

// ForRecord returns the budget to decode or encode size bytes.
func ForRecord(size int) Budget {
	return Budget{steps: 2_000_000 + 16*min(size, 4<<20), depth: jsontree.MaxDepth}
}

// MaxOutput returns the most bytes that size bytes may become when they are decoded or encoded. Without a limit,
// six bytes could be an array of a billion nulls.
func MaxOutput(size int) int { return 4<<20 + 60*min(size, 1<<20) }

// Spend takes n steps and reports whether the walk may go on.
func (b *Budget) Spend(n int) bool {
	b.steps = max(b.steps-n, -1)
	return b.steps >= 0
}

// Enter takes a step one level down and reports whether the walk may go on. If so, [Budget.Leave] must follow.
func (b *Budget) Enter() bool {
	if b.depth == 0 {
		b.steps = -1
	}
	if !b.Spend(1) {
		return false
	}
	b.depth--
	return true
}

// Leave goes one level up.
func (b *Budget) Leave() { b.depth++ }

// Exhausted reports whether the walk was cut short.
func (b *Budget) Exhausted() bool { return b.steps < 0 }
