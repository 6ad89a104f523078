package audit

import (
	"maps"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/tagged/auditlog"
)

const (
	// failureWindow is how long repeats of a failure are counted before their sum is written.
	failureWindow = time.Minute
	// In one window, an address gets entries for so many different failures, and all addresses together for
	// maxFailures. The first limit keeps one client from hiding the failures of the others.
	maxFailuresPerAddress = 20
	maxFailures           = 1000
)

// failureCounter bounds the entries that failures cause. The first failure of its kind in a window gets an entry at
// once. Its repeats get one entry with their count at the end of the window. The zero value is ready for use.
type failureCounter struct {
	repeats   map[failureKey]*auditlog.Entry // The Count of an entry has the repeats so far.
	byAddress map[string]int                 // The number of keys in repeats.
}

// failureKey is equal for the repeats of a failure. It lacks the client id and the reason, because those often have
// a counter or a port in them.
type failureKey struct{ action, via, principal, address, resourceType, name string }

func keyOf(e *auditlog.Entry) failureKey {
	return failureKey{e.Action, e.Via, e.Principal, e.Address, e.Type, e.Name}
}

// add counts a failure, and reports whether it needs an entry now.
func (c *failureCounter) add(e auditlog.Entry) (isFirst bool) {
	if c.repeats == nil {
		c.repeats, c.byAddress = map[failureKey]*auditlog.Entry{}, map[string]int{}
	}
	sum := c.repeats[keyOf(&e)]
	if sum == nil {
		sum = new(auditlog.Entry{Node: e.Node, Kind: e.Kind, Action: e.Action})
		switch {
		case len(c.repeats) >= maxFailures:
			sum.Note = "too many different failures to list"
		case c.byAddress[e.Address] >= maxFailuresPerAddress:
			sum.Address, sum.Note = e.Address, "too many different failures of this address to list"
		default:
			*sum = e
			c.repeats[keyOf(sum)] = sum
			c.byAddress[e.Address]++
			return true
		}
		key := keyOf(sum)
		key.resourceType = "all" // This keeps the sum apart from a failure that names no resource.
		if c.repeats[key] == nil {
			c.repeats[key] = sum
		}
		sum = c.repeats[key]
	}
	sum.Time = e.Time
	sum.Count++
	return false
}

func (c *failureCounter) isEmpty() bool { return len(c.repeats) == 0 }

// endWindow returns an entry for each failure that was repeated. Its time is that of the last repeat.
func (c *failureCounter) endWindow() (sums []auditlog.Entry) {
	for e := range maps.Values(c.repeats) {
		if e.Count > 0 {
			sums = append(sums, *e)
		}
	}
	slices.SortFunc(sums, func(a, b auditlog.Entry) int { return a.Time.Compare(b.Time) })
	*c = failureCounter{}
	return sums
}
